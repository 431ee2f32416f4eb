import type { BackupRun } from '#proto'
import { STACK_LABEL } from '../../../../../src/common/index.js'
import { isDeploying, isUpdating } from '../../../../../src/manager/objects/index.js'
import type { Simulation } from '../../simulation.js'
import { JobRuns } from '../migrations.js'
import { Violation } from '../violation.js'

/**
 * The time for a recovery, in ms: what docs/manual/guarantees.md promises after a fault, and one more failed attempt.
 */
export const RECOVERY_MS = 180_000
const OPERATION_MS = 8 * 60_000

/** What goes on without a command. It tells when to look, and never what to expect. A migration that hangs is not awaited. */
function* operations(sim: Simulation): Iterable<string> {
  const view = sim.view()
  const hangs = (stack = ''): boolean => sim.state(JobRuns).hangsIn(stack) !== null
  if (!sim.leader()?.daemon?.manager) yield 'the election'
  for (const host of sim.hosts) if (!host.isConnected) yield `the connection of ${host.name}`
  for (const service of view.list('service'))
    if (isUpdating(service) && !hangs(service.spec?.annotations?.labels[STACK_LABEL]))
      yield `the update of ${service.spec?.annotations?.name}`
  for (const deployment of view.list('deployment'))
    if (isDeploying(deployment) && !hangs(deployment.stack)) yield `the deploy of ${deployment.stack}`
  for (const { move, queuedMove, spec } of view.list('volume'))
    if (move || queuedMove) yield `the move of ${spec?.annotations?.name}`
  const isAfterMigration = ({ waitingFor }: BackupRun): boolean =>
    hangs(/stack (\S+) is being deployed/.exec(waitingFor)?.[1])
  for (const { id, runs } of view.list('backupJob'))
    if (runs.some((run) => !run.ended && !isAfterMigration(run))) yield `the backup or restore of ${id}`
}

/** Waits until no operation has been in progress for `quietMs`. @throws Violation if one does not end */
export async function settle(sim: Simulation, stack: string, quietMs: number): Promise<void> {
  const endMs = sim.time.now + OPERATION_MS
  for (let sinceMs = sim.time.now; ; await sim.clock.sleep(500)) {
    const [operation] = operations(sim)
    if (operation) sinceMs = sim.time.now
    else if (sim.time.now - sinceMs >= quietMs) return
    if (operation && sim.time.now > endMs) throw new Violation('operation-end', `${operation} does not end`, stack)
  }
}

/** Repeats a check at growing intervals until it finds nothing. @throws its last violation after `limitMs` */
export async function eventually(
  sim: Simulation,
  limitMs: number,
  find: () => Violation | undefined | Promise<Violation | undefined>,
): Promise<void> {
  const endMs = sim.time.now + limitMs
  for (let intervalMs = 500; ; intervalMs = Math.min(2 * intervalMs, 15_000)) {
    const violation = await find()
    if (!violation) return
    if (sim.time.now >= endMs) throw violation
    await sim.clock.sleep(intervalMs)
  }
}
