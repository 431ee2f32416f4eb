// What operators do, in both the operations soak and the simulation. An action checks the effect of the commands that
// succeed. It forces nothing, and does not repair what a failed command leaves.
import { intBetween, ShoalError } from '../../../../src/common/index.js'
import { pick } from '../generator.js'
import { VOLUMES } from '../observations.js'
import type { Cancellable, Definitions, DriverWith, Observed, StepDriver } from './driver.js'
import { releaseDifferences } from './service-checks.js'

const POLL_MS = 500

/** Any other error fails the run. */
export const isCommandFailure = (e: unknown): e is ShoalError => e instanceof ShoalError && e.kind !== 'internal'

export function ignoreFailure(e: unknown): null {
  if (!isCommandFailure(e)) throw e
  return null
}

const expectNone = (d: StepDriver, found: Observed<string[]>, what: string): void =>
  d.expectEffect(!found?.length, `${what}: ${found?.join('; ')}`)

/** The run fails if a step does not end. */
async function until(d: StepDriver, isMet: () => Promise<boolean>): Promise<void> {
  while (!(await isMet())) await d.clock.sleep(POLL_MS)
}

/** Waits for both, and has the result of `main`. */
async function together(main: Promise<unknown>, other: Promise<unknown>): Promise<void> {
  await Promise.all([main.catch(ignoreFailure), other.catch(ignoreFailure)])
  await main
}

/** Resolves a moment after the command's operation has begun, or the command has ended. */
async function soonAfterStart(
  d: StepDriver,
  command: Promise<unknown>,
  kind: Cancellable,
  volume: string,
): Promise<void> {
  let hasEnded = false
  void Promise.allSettled([command]).then(() => {
    hasEnded = true
  })
  await until(d, async () => hasEnded || (await kind.current(volume)) !== undefined)
  await d.clock.sleep(intBetween(d.rng, 0, 2000))
}

async function deploy(d: DriverWith<'stack'>, isGood: boolean): Promise<void> {
  const deployed = await d.stack.deploy({ isGood, rollbackOnFailure: d.rng.random() < 0.6 })
  d.expectEffect(isGood, 'the release does not work')
  expectNone(d, deployed && releaseDifferences(deployed), 'the stack differs')
}

export const STACK_ACTIONS = {
  // Some begin while the deploy of a bad release still runs. The rollback of that one must not undo them.
  deploy: (d) =>
    d.rng.random() < 0.3
      ? together(
          d.clock.sleep(intBetween(d.rng, 0, 8000)).then(() => deploy(d, true)),
          deploy(d, false),
        )
      : deploy(d, true),
  'bad deploy': (d) => deploy(d, false),
  async rollback(d) {
    if (d.rng.random() < 0.5) await deploy(d, true)
    const deployed = await d.stack.rollBack()
    expectNone(d, deployed && releaseDifferences(deployed), 'the stack differs')
  },
  async scale(d) {
    const wanted = intBetween(d.rng, 1, 4)
    const found = await d.stack.scale(wanted)
    d.expectEffect((found ?? wanted) === wanted, `there are ${found} replicas, not ${wanted}`)
  },
} satisfies Definitions<'stack'>

export const SECRET_ACTIONS = {
  'update secret': async (d) =>
    expectNone(d, await d.secret.update(`value${d.step.seed}`), 'these keep an earlier value'),
} satisfies Definitions<'secret'>

export const DOMAIN_ACTIONS = {
  // The command does not wait for the order, which has to end with a new certificate or with an error.
  async 'renew certificate'(d) {
    const name = pick(d.rng, d.domains.names)
    const before = await d.domains.certificate(name)
    await d.domains.renew(name)
    if (before !== null) await until(d, async () => (await d.domains.certificate(name)) !== before)
  },
} satisfies Definitions<'domains'>

const hostOrNone = (d: StepDriver): string | undefined => pick(d.rng, [undefined, pick(d.rng, d.hosts())])

async function move(d: DriverWith<'moves'>, volume: string): Promise<void> {
  const moved = await d.moves.move(volume, hostOrNone(d))
  d.expectEffect(moved?.home === moved?.target, `the home of ${volume} is ${moved?.home}, not ${moved?.target}`)
}

/** If the command is refused, this may cancel the operation of another step. */
function cancel(d: StepDriver, command: Promise<unknown>, kind: Cancellable, volume: string): Promise<void> {
  const cancelled = soonAfterStart(d, command, kind, volume).then(async () => {
    const id = await kind.current(volume)
    await kind.cancel(volume)
    d.expectEffect(id === undefined || (await kind.current(volume)) !== id, `the operation on ${volume} goes on`)
  })
  return together(cancelled, command)
}

export const MOVE_ACTIONS = {
  move: (d) => move(d, pick(d.rng, d.moves.volumes)),
  'cancel move'(d) {
    const volume = pick(d.rng, d.moves.volumes)
    return cancel(d, move(d, volume), d.moves, volume)
  },
} satisfies Definitions<'moves'>

export const BACKUP_ACTIONS = {
  async backup(d) {
    const volume = pick(d.rng, VOLUMES)
    // Backups are listed with whole seconds.
    const beganMs = Math.floor(d.clock.now() / 1000) * 1000
    await d.backups.backUp(volume)
    const isListed = (await d.backups.list(volume))?.some((backup) => backup.createdMs >= beganMs)
    d.expectEffect(isListed ?? true, `no new backup of ${volume} is listed`)
  },
  restore(d) {
    const volume = pick(d.rng, VOLUMES)
    const restored = d.backups.restore(volume, hostOrNone(d))
    if (d.rng.random() >= 0.3) return restored
    return together(
      restored,
      soonAfterStart(d, restored, d.backups, volume).then(() => move(d, volume)),
    )
  },
  cancel(d) {
    const volume = pick(d.rng, VOLUMES)
    return cancel(d, d.rng.random() < 0.5 ? d.backups.backUp(volume) : d.backups.restore(volume), d.backups, volume)
  },
} satisfies Definitions<'backups' | 'moves'>

/** Promotes a worker and demotes a manager, in either order. Without workers, the manager is promoted again. */
async function swapRoles(d: DriverWith<'nodes'>): Promise<void> {
  const { nodes, rng } = d
  const managers = nodes.withRole('manager')
  // An operator would rather replace a manager that is unreachable.
  const candidates = [...(await nodes.unreachable()), await d.victim(), pick(rng, managers)]
  const manager = candidates.find((host) => managers.includes(host))!
  const worker = pick(rng, nodes.withRole('worker')) ?? manager
  const promote = async (): Promise<void> => {
    if (managers.length > 3) return
    await until(d, async () => !(await nodes.isManager(worker)))
    await nodes.setRole(worker, 'manager')
    await until(d, () => nodes.isManager(worker))
  }
  const demote = (): Promise<unknown> => nodes.setRole(manager, 'worker')
  const demotesFirst = worker === manager || (managers.length > 2 && rng.random() < 0.5)
  for (const change of demotesFirst ? [demote, promote] : [promote, demote]) await change()
}

export const NODE_ACTIONS = {
  async drain(d) {
    const host = await d.victim()
    const left = await d.nodes.drain(host, pick(d.rng, ['start-first', 'stop-first'])).catch(ignoreFailure)
    expectNone(d, left, `tasks run on ${host}`)
    await d.clock.sleep(d.step.durationS * 1000)
    await d.nodes.activate(host)
  },
  'swap roles': (d) => d.nodes.changeMembers(() => swapRoles(d)),
  'replace host': (d) => d.nodes.changeMembers(() => d.nodes.replaceHost()),
  'restart daemon': async (d) => d.nodes.restartDaemon(await d.victim()),
  rebalance: async (d) => expectNone(d, await d.nodes.rebalance(), 'tasks have not moved'),
} satisfies Definitions<'nodes'>

export const USER_ACTIONS = {
  async 'change users'(d) {
    const name = `user${d.step.seed}`
    await d.users.create(name)
    d.expectEffect(await d.users.exists(name), `${name} is not listed`)
    await d.clock.sleep(d.step.durationS * 1000)
    d.expectEffect(await d.users.exists(name), `${name} is no longer listed`)
    await d.users.remove(name)
    d.expectEffect(!(await d.users.exists(name)), `${name} is still listed`)
  },
} satisfies Definitions<'users'>

export const SHARED_ACTIONS = {
  ...STACK_ACTIONS,
  ...SECRET_ACTIONS,
  ...DOMAIN_ACTIONS,
  ...MOVE_ACTIONS,
  ...BACKUP_ACTIONS,
  ...NODE_ACTIONS,
  ...USER_ACTIONS,
}
