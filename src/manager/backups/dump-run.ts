// The second part of a group's backup: the dumps of its services, one after another.
import { type BackupResult, type BackupRun, DumpFailure, SaveDumpOperation, type Task, TaskState } from '#proto'
import { type Clock, conflict, humanSize, ShoalError } from '../../common/index.js'
import { dumpIn } from '../../common/rules/dumps.js'
import { isWanted, stateOf } from '../objects/index.js'
import type { ReadView, Store } from '../store/index.js'
import { stoppedText } from './command-service.js'
import { dumpCommands } from './dumps.js'
import { backupId, shortId } from './jobs.js'
import { DUMP_ATTEMPTS_MAX, DUMP_RETRY_MS, DUMP_TASK_TIMEOUT_MS } from './options.js'
import { VolumeCatalog } from './volume-catalog.js'

/** What the dumps need of their run's executor. */
export interface DumpContext {
  readonly store: Store
  readonly clock: Clock
  readonly signal: AbortSignal
  readonly group: string
  /** Has the run's node carry out the operation. `suffix` completes its id. */
  readonly call: (suffix: string, operation: SaveDumpOperation) => Promise<BackupResult>
  /** Changes the stored run, and returns it. */
  readonly save: (change: Partial<BackupRun>) => Promise<BackupRun>
  readonly onStep: (step: string) => void
}

const TASK_POLL_MS = 1000

/** Adds the dumps to a run whose backup is stored. Each result is stored too, so the next leader goes on after it. */
export async function runDumps(ctx: DumpContext, begun: BackupRun): Promise<void> {
  let run = begun
  for (const [service, command] of dumpCommands(ctx.store.view(), ctx.group)) {
    if (dumpIn(run.snapshot, service) || run.dumpFailures.some((failure) => failure.service === service)) continue
    const change = await dumpService(ctx, run, service, command).then(
      (result) => withDump(run, service, result),
      (e: unknown) => {
        ctx.signal.throwIfAborted()
        return withFailure(run, { service, error: ShoalError.from(e).message })
      },
    )
    run = await ctx.save(change)
  }
}

/** A command that fails is repeated if the database may still be starting, or its task has ended. */
async function dumpService(
  ctx: DumpContext,
  run: BackupRun,
  service: string,
  command: string[],
): Promise<BackupResult> {
  const { store, clock, group } = ctx
  const { maxShrinkPercent, mode } = new VolumeCatalog(store.view()).policy(group, clock.now())
  let isStarting = mode === 'stop'
  for (let attempt = 1; ; attempt++) {
    isStarting ||= runningTasks(store.view(), run, group, service).length === 0
    const taskIds = (await waitForTasks(ctx, run, service)).map(({ id }) => id)
    const operation = { backupId: backupId(run.snapshot!), service, taskIds, command, maxShrinkPercent }
    try {
      return await ctx.call(`dump-${service}-${attempt}`, SaveDumpOperation.create(operation))
    } catch (e) {
      const { code } = ShoalError.from(e)
      isStarting ||=
        code === 'noRunningTask' || !runningTasks(store.view(), run, group, service).some((t) => taskIds.includes(t.id))
      if (!isStarting || attempt === DUMP_ATTEMPTS_MAX || !['commandFailed', 'noRunningTask'].includes(code)) throw e
    }
    ctx.onStep(`Waiting to repeat the dump of ${service}`)
    await clock.sleep(DUMP_RETRY_MS, ctx.signal)
  }
}

/** @throws conflict `noRunningTask` */
async function waitForTasks(ctx: DumpContext, run: BackupRun, name: string): Promise<Task[]> {
  const { store, clock } = ctx
  const deadlineMs = clock.monotonic() + DUMP_TASK_TIMEOUT_MS
  for (;;) {
    const tasks = runningTasks(store.view(), run, ctx.group, name)
    if (tasks.length > 0) return tasks
    const service = store.view().byName('service', name)
    const cause = service ? stoppedText(service) : 'it was removed'
    if (cause !== null) throw conflict('noRunningTask', cause)
    if (clock.monotonic() >= deadlineMs)
      throw conflict('noRunningTask', `it has no running task on ${run.hostname}: see "shoal service ps ${name}"`)
    ctx.onStep(`Waiting for a task of ${name}`)
    await clock.sleep(TASK_POLL_MS, ctx.signal)
  }
}

/** Returns the service's running tasks that mount the group on the run's node. */
function runningTasks(view: ReadView, { nodeId }: BackupRun, group: string, name: string): Task[] {
  const serviceId = view.byName('service', name)?.id
  return new VolumeCatalog(view).index
    .tasks(group)
    .map(({ task }) => task)
    .filter((t) => t.serviceId === serviceId && t.nodeId === nodeId)
    .filter((t) => isWanted(t) && stateOf(t) === TaskState.TASK_RUNNING)
}

function withDump(run: BackupRun, service: string, result: BackupResult): Partial<BackupRun> {
  const dump = dumpIn(result.snapshots[0], service)
  if (!dump) return withFailure(run, { service, error: 'the node has reported no dump' })
  const change = {
    snapshot: { ...run.snapshot!, dumps: [...run.snapshot!.dumps, dump] },
    addedBytes: run.addedBytes + result.addedBytes,
    dataWarnings: [...run.dataWarnings, ...result.dataWarnings.map((text) => `in the dump of ${service}, ${text}`)],
  }
  const previous = result.shrinkage?.previous
  if (!previous) return change
  const pinnedId = shortId(previous)
  const error = `it has ${humanSize(dump.sizeBytes, 3)}, and that of backup ${pinnedId}, which is now pinned, has ${humanSize(previous.sizeBytes, 3)}`
  return { ...change, ...withFailure(run, { service, error, pinnedId }) }
}

const withFailure = (run: BackupRun, failure: Partial<DumpFailure>): Partial<BackupRun> => ({
  dumpFailures: [...run.dumpFailures, DumpFailure.create(failure)],
})
