import { BLOCKED_TIMEOUT_MS } from '../../common/api/deployment.js'
import { stringifyJson } from '../../common/exact-json.js'
import { printable } from '../../common/printable.js'
import type { ConditionReason } from '../../common/rules/service-condition.js'
import { isJob } from '../../compose/stack/index.js'
import { type Cli, Exit } from '../command.js'
import { DOWN_NODE_TIMEOUT_MS, downText, NOTICE_DELAY_MS, type Poller, Stopwatch } from '../polling.js'
import { localTime } from './runs.js'
import { type PolledService, pollCondition } from './wait.js'

const UPDATE_FAILURES: Partial<Record<ConditionReason, string>> = {
  update_paused: 'update paused',
  rollback_paused: 'rollback paused',
  rolled_back: 'rolled back',
}

/** What a command has done to the service. */
export interface ConvergeOptions {
  readonly quiet?: boolean
  /** The service as the user has named it, for the last line. By default its ID. */
  readonly reference?: string
  /** Set if it has sent no new specification, as with `rollback` and `start`: a completed rollback is then no failure. */
  readonly acceptsRollback?: boolean
  /** Set if it has started a run of a scheduled job, whose result is then the command's. */
  readonly startsRun?: boolean
  /** The ids of ended tasks that it has asked to replace. */
  readonly replaced?: ReadonlySet<string>
}

/**
 * Waits, as docker does, until all wanted tasks of the newest specification are stable, or until a job
 * is complete. Like docker it goes on waiting for tasks that are still being restarted or scheduled, and prints why.
 *
 * @throws Exit if the update was paused, rolled back or replaced, if a task has failed for good, or a node stays down
 */
export async function waitForConvergence(
  poller: Poller,
  cli: Pick<Cli, 'out'>,
  id: string,
  options: ConvergeOptions = {},
): Promise<void> {
  const print = changesOnly((line) => (options.quiet ? undefined : cli.out(`${line}\n`)))
  const notify = changesOnly(poller.notify)
  const stopping = new Stopwatch()
  const { acceptsRollback, replaced } = options
  let sent: string | undefined
  for await (const poll of pollCondition(poller, {
    service: id,
    acceptsRollback,
    isReplaced: (t) => !!replaced?.has(t.ID),
  })) {
    const { service } = poll
    const { Name, Mode, Schedule, TaskTemplate } = service.Spec
    if (Schedule && !(options.startsRun && isRunUnderWay(service))) return print(scheduleText(service, options))

    const { State, Reason, Message, Desired, Running, Completed, Stopping } = poll.condition
    const rollback =
      !acceptsRollback && service.UpdateStatus?.State?.startsWith('rollback') ? service.UpdateStatus : null
    // A restart by somebody else changes only the counter.
    const template = stringifyJson({ ...TaskTemplate, ForceUpdate: 0 })
    sent ??= template
    if (template !== sent && !rollback) throw failure(`service ${Name}: another update has replaced this one`)
    if (UPDATE_FAILURES[Reason]) throw failure(`service ${UPDATE_FAILURES[Reason]}: ${Message}`)
    // Somebody else has asked for this one.
    if (rollback?.State === 'rollback_completed') throw failure(`service rolled back: ${rollback.Message}`)
    print(
      `overall progress: ${isJob(Mode) ? Completed : Running} out of ${Desired} ${isJob(Mode) ? 'complete' : 'tasks'}`,
    )
    if (Reason === 'task_failed') throw failure(`service ${Name}: ${Message}`)
    // Jobs may take turns with a volume.
    const needsOperator =
      Reason === 'port_closed' || Reason === 'no_response' || (Reason === 'volume_in_use' && !isJob(Mode))
    if (needsOperator && poll.blockedMs > BLOCKED_TIMEOUT_MS)
      throw failure(`service ${Name}: ${Message}. The change stays, and the task waits`)
    const down = poll.blockedMs >= DOWN_NODE_TIMEOUT_MS ? await poller.downNodes() : []
    if (down.length > 0)
      throw failure(
        `service ${Name}: ${Message}; ${downText(down)}. The change stays: see shoal service explain ${Name}`,
      )
    // What tasks are doing is progress, which --quiet suppresses. Errors are not.
    const notice = poll.error || rollback?.Message || (options.quiet ? '' : poll.activity)
    if (notice) notify(printable(`service ${Name}: ${notice}`))

    if (State !== 'available' || rollback || (Schedule && Reason !== 'stopped')) continue
    if (Reason === 'completed' && isJob(Mode)) return print('verify: job complete')
    if (Stopping === 0) return print(`verify: Service ${options.reference ?? id} converged`)
    if (stopping.elapsedMs('stopping', poller.clock.monotonic()) >= NOTICE_DELAY_MS && !options.quiet)
      notify(`service ${Name}: waiting for ${Stopping} ${Stopping === 1 ? 'task' : 'tasks'} to stop`)
  }
}

const failure = (text: string): Exit => new Exit(1, printable(text))

/** Waits for one service after the other. A failure does not keep the others from being checked. */
export async function waitForAll(
  waits: readonly (() => Promise<void>)[],
  failed: readonly string[] = [],
): Promise<void> {
  const failures = [...failed]
  for (const wait of waits) await wait().catch((e: Error) => failures.push(e.message))
  if (failures.length > 0) throw new Exit(1, failures.join('\n'))
}

/** Drops a line that equals the one before. */
export function changesOnly(print: (line: string) => void): (line: string) => void {
  let shown = ''
  return (line) => {
    if (line !== shown) print(line)
    shown = line
  }
}

const isRunUnderWay = ({ JobStatus }: PolledService): boolean =>
  JobStatus?.Runs?.some((r) => r.Result === 'running') ?? false

/** @throws Exit if the run that the command has started was not completed */
function scheduleText({ Spec, JobStatus }: PolledService, { startsRun }: ConvergeOptions): string {
  const run = JobStatus?.Runs?.findLast((r) => !r.Due)
  if (startsRun && run && run.Result !== 'complete')
    throw new Exit(1, `service ${Spec.Name}: the run ended as ${run.Result}: see shoal service logs ${Spec.Name}`)
  const zone = Spec.Schedule?.TimeZone || 'UTC'
  const next = JobStatus?.NextExecution
  return next ? `runs next at ${localTime(next, zone)} ${zone}` : 'no run is scheduled'
}
