// The actions on one stack. After each, the operator waits for the services, and the data is checked.
import type { Rng } from '../../../src/common/index.js'
import { pick } from '../operations/generator.js'
import { anyHost, converge, runCommand } from './operator.js'
import { restorePoint, rollBackWithData } from './point-actions.js'
import { relabelled } from './releases.js'
import type { Stack } from './stack.js'

export interface StackAction {
  /** How often it is drawn, relative to the others. */
  readonly weight: number
  /** It is drawn only after one of these, since it would have nothing to act on. */
  readonly after?: readonly string[]
  /** Resolves to false if Shoal has refused it, or it had nothing to act on. */
  run(stack: Stack, rng: Rng): Promise<boolean>
}

/** The actions that leave a retired copy. */
const RETIRING = ['move', 'convert', 'restore', 'repair']

export const STACK_ACTIONS: Readonly<Record<string, StackAction>> = {
  deploy: { weight: 1, run: (stack) => stack.deploy({ ...stack.release, version: stack.release.version + 1 }) },
  rollback: {
    weight: 3,
    after: ['deploy', 'change labels', 'convert'],
    run: (stack, rng) => runCommand(stack, rng, `stack rollback ${stack.name}`),
  },
  'rollback with data': { weight: 2, run: rollBackWithData },
  'restore point': { weight: 2, run: restorePoint },
  'change labels': { weight: 1, run: changeLabels },
  convert: { weight: 3, run: convert },
  move: { weight: 3, run: move },
  backup: { weight: 2, run: (stack, rng) => runCommand(stack, rng, `backup run ${anyName(stack, rng)}`) },
  restore: { weight: 10, after: ['backup'], run: restore },
  repair: { weight: 6, after: ['backup'], run: repair },
  'adopt newest copy': { weight: 3, after: RETIRING, run: (stack, rng) => adopt(stack, rng, { byId: false }) },
  'adopt copy by ID': { weight: 5, after: RETIRING, run: (stack, rng) => adopt(stack, rng, { byId: true }) },
  'remove stack': { weight: 1, run: (stack, rng) => runCommand(stack, rng, `stack rm ${stack.name}`) },
  'remove volume': { weight: 1, run: removeVolume },
  prune: { weight: 1, after: RETIRING, run: prune },
}

/** A volume, or its group. */
function anyName(stack: Stack, rng: Rng): string {
  const volume = pick(rng, stack.volumes)
  return pick(rng, [volume, stack.ownerOf(volume)])
}

function changeLabels(stack: Stack, rng: Rng): Promise<boolean> {
  return stack.deploy(relabelled(rng, stack.release))
}

/** Changes the labels, and makes the move that applies them to the data. */
async function convert(stack: Stack, rng: Rng): Promise<boolean> {
  if (!(await changeLabels(stack, rng))) return false
  await converge(stack, rng)
  return moveTo(stack, rng, pick(rng, stack.volumes), anyHost(stack, rng))
}

function move(stack: Stack, rng: Rng): Promise<boolean> {
  const name = anyName(stack, rng)
  const home = stack.status.volumes.find((volume) => [volume.name, volume.group].includes(name))?.home
  return moveTo(stack, rng, name, anyHost(stack, rng, home))
}

async function moveTo(stack: Stack, rng: Rng, name: string, host: string): Promise<boolean> {
  const isReady = stack.volumes.every((volume) => stack.isReady(volume))
  const hasBegun = await runCommand(stack, rng, `volume move ${name} ${host}`)
  // This write races with the transfer.
  if (hasBegun && isReady) await stack.write()
  return hasBegun
}

async function restore(stack: Stack, rng: Rng): Promise<boolean> {
  const backup = pick(rng, stack.backups)
  if (!backup) return false
  const name = pick(rng, [backup.owner, ...Object.keys(backup.contents)])
  const flag = pick(rng, ['', '', `--snapshot ${backup.id}`, `--node ${anyHost(stack, rng)}`])
  return runCommand(stack, rng, `volume restore ${flag} ${name}`)
}

/** Damages a repository, repairs it, and restores the default backup. */
async function repair(stack: Stack, rng: Rng): Promise<boolean> {
  const owner = stack.backups.at(-1)?.owner
  const part = pick(rng, ['index', 'index', 'data'] as const)
  if (!owner || !stack.cluster.driver.damageBackups(owner, part)) return false
  stack.log(`the repository of ${owner} loses its ${part} files`)
  const isRepaired = await runCommand(stack, rng, `backup repair ${owner}`)
  await runCommand(stack, rng, `volume restore ${owner}`)
  return isRepaired
}

async function adopt(stack: Stack, rng: Rng, { byId }: { readonly byId: boolean }): Promise<boolean> {
  const retired = (await stack.copies()).filter(({ isRetired }) => isRetired)
  const copy = pick(rng, retired)
  if (!copy) return false
  const name = pick(rng, [copy.owner, copy.owner, copy.volume])
  return runCommand(stack, rng, `volume adopt --retired ${byId ? `--copy ${copy.id}` : ''} ${name} ${copy.host}`)
}

/** Removes the stack and one of its volumes, and deploys it again. */
async function removeVolume(stack: Stack, rng: Rng): Promise<boolean> {
  await runCommand(stack, rng, `stack rm ${stack.name}`)
  await converge(stack, rng)
  const isRemoved = await runCommand(stack, rng, `volume rm --cluster ${pick(rng, stack.volumes)}`)
  await stack.deploy()
  return isRemoved
}

/** With a name, a prune also deletes the last data of a volume that is unusable. So this waits for one that is ready. */
async function prune(stack: Stack, rng: Rng): Promise<boolean> {
  if (!stack.volumes.every((volume) => stack.isReady(volume))) return false
  return runCommand(stack, rng, `volume prune --retired --filter name=${anyName(stack, rng)}`)
}
