// The faults that come with commands of their own: damage on the backup target, and full disks on the managers.
import { rmSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import { clock, type LabHost } from '../support.js'
import type { ContainerJson } from './cluster-state.js'
import { fillDisk, freeDisk } from './disk.js'
import { during } from './faults.js'
import { pick } from './generator.js'
import type { Volume } from './observations.js'
import { filesOf, type RepositoryFile, repositoryDir } from './repository-copy.js'
import { inStack, REPAIR } from './stack.js'
import { type StepContext, victimOf } from './step-context.js'

/** The service that is removed while disks are full, and its volume. */
const SCRATCH = 'scratch'
/** How long the managers may take to notice their full disks. */
const DETECTION_MS = 12_000
/** How long a command is repeated, and its effect is awaited. A leader with a full disk hands over meanwhile. */
const RETRY_MS = 45_000

export const loseDataFile = (ctx: StepContext): Promise<void> => damageDataFile(ctx, (path) => rmSync(path))

export const truncateDataFile = (ctx: StepContext): Promise<void> =>
  damageDataFile(ctx, (path, sizeBytes) => truncateSync(path, pick(ctx.rng, [0, Math.floor(sizeBytes / 2)])))

/** Between two backups. The second would use the data of the first again, and makes the one before that expire. */
async function damageDataFile(ctx: StepContext, damage: (path: string, sizeBytes: number) => void): Promise<void> {
  const { site, operator, monitor, observations, timeline, step, rng } = ctx
  const volume: Volume = step.victim === 'db' ? 'db' : 'files'
  const dir = repositoryDir(site, volume)
  // Another backup may be running. Other faults may outlast the attempts, so a failure is no violation.
  const run = (command: readonly string[]): Promise<boolean> =>
    inTime(ctx, () => operator.succeeds([...command, inStack(volume)]))
  const beganMs = Date.now()
  await run(['backup', 'run'])
  // Nothing is awaited between the two records, so the damage is their only difference.
  const before = monitor.record(volume)
  const all = filesOf(dir, 'data').filter((file) => file.sizeBytes > 0)
  const added = all.filter((file) => file.modifiedMs >= beganMs).sort((a, b) => b.sizeBytes - a.sizeBytes)
  const candidates = step.victim === 'any' || added.length === 0 ? all : added
  // The largest new file of the database has its pages. Others may have only directories.
  const file: RepositoryFile | undefined = volume === 'db' ? candidates[0] : pick(rng, candidates)
  if (!file) return before
  try {
    damage(join(dir, file.path), file.sizeBytes)
  } catch (e) {
    // A prune has just removed it.
    if ((e as NodeJS.ErrnoException).code === 'ENOENT') return before
    throw e
  }
  const atMs = Date.now()
  observations.damages.push({ volume, atMs })
  observations.faults.push({ name: step.name, beganMs: atMs, endedMs: atMs })
  timeline.add(`${step.name}: ${file.path.slice(0, 16)} of ${volume}, ${file.sizeBytes} bytes`)
  await Promise.all([before, monitor.record(volume, { force: true })])
  await run(['backup', 'run'])
  await monitor.record(volume)
  // Nothing expires while a damaged backup is left.
  await run(REPAIR)
}

/** Fills the disk of the leader or those of all managers, and removes a service there. No other step may be running. */
export async function fillManagers(ctx: StepContext): Promise<void> {
  const { site, operator, declared, observations, step, rng, signal } = ctx
  const managers = site.lab.plan.hosts.filter(({ name }) => declared.roles[name] === 'manager')
  const victim = await victimOf(ctx)
  const host = managers.includes(victim) ? victim : pick(rng, managers)
  const full = step.victim === 'leader' ? [host] : managers
  await operator.repeat([
    ...['service', 'create', '--quiet', '--name', SCRATCH, '--init', '--replicas', '2'],
    ...['--constraint', `node.hostname==${host.name}`, '--mount', `src=${SCRATCH},dst=/scratch`],
    ...[site.image, 'sleep', '1000000'],
  ])
  await during(ctx, 'disks of the managers', full.map(({ name }) => name).join(', '), async () => {
    const fill = (): Promise<unknown> => Promise.all(full.map(({ dataRoot }) => fillDisk(dataRoot)))
    await fill()
    await clock.sleep(DETECTION_MS, signal)
    const message = await removeService(ctx, host, fill)
    if (message) observations.violations.push({ check: 'full-disk', atMs: Date.now(), message })
    for (const { dataRoot } of full) await freeDisk(dataRoot)
  })
}

/** Returns what has failed, or null. `fill` takes the space that the previous command has freed. */
async function removeService(ctx: StepContext, host: LabHost, fill: () => Promise<unknown>): Promise<string | null> {
  const { operator } = ctx
  const runs = async (count: number): Promise<boolean> => {
    const containers = await operator.tryGet<ContainerJson[]>('/containers/json', { host })
    return containers?.filter(({ Labels }) => Labels['com.docker.swarm.service.name'] === SCRATCH).length === count
  }
  const isUnlisted = async (path: string): Promise<boolean> => {
    const listing = await operator.tryGet<object>(path, { host })
    return listing !== null && !JSON.stringify(listing).includes(`"${SCRATCH}"`)
  }
  const commands: Readonly<Record<string, () => Promise<boolean>>> = {
    [`service scale --detach ${SCRATCH}=1`]: () => runs(1),
    [`service stop ${SCRATCH}`]: () => runs(0),
    [`service rm ${SCRATCH}`]: () => isUnlisted('/services'),
    [`volume rm ${SCRATCH}`]: () => isUnlisted('/volumes'),
  }
  for (const [line, hasEffect] of Object.entries(commands)) {
    await fill()
    const what = `with a full disk, "${line}" on ${host.name}`
    let error = ''
    const isAccepted = await inTime(ctx, async () => {
      const { status, stderr } = await operator.run(line.split(' '), { host })
      error = stderr.trim()
      return status === 0 || hasEffect()
    })
    if (!isAccepted) return `${what} fails: ${error}`
    if (!(await inTime(ctx, hasEffect))) return `${what} has no effect`
  }
  return null
}

async function inTime({ signal }: StepContext, attempt: () => Promise<boolean>): Promise<boolean> {
  for (const endMs = Date.now() + RETRY_MS; !(await attempt()); await clock.sleep(3000, signal))
    if (Date.now() > endMs) return false
  return true
}
