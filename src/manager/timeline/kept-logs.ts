import { setMaxListeners } from 'node:events'
import { type HistoryRecord, KeptLog, LogLine, type Task, type TimelineEntry } from '#proto'
import { rehearsedStackOf } from '../../common/api/rehearsal.js'
import { KeyedMutex, Mutex, ShoalError } from '../../common/index.js'
import { excerptIndexes, SEARCHED_LINES, withDistinctErrors } from '../../common/log-excerpt.js'
import { isExcludedFromRetention } from '../../common/rules/log-retention.js'
import { TokenBuckets } from '../../common/token-bucket.js'
import type { ApiModules } from '../feature/index.js'
import { LOGS, segmentName } from '../history/index.js'
import { stackOf } from '../objects/index.js'
import { namedNode } from './occurrence.js'
import {
  CLUSTER_LOG_RATE,
  COPY_LOG_BYTES_MAX,
  DELETED_TASKS_MAX,
  EARLIER_LOGS_MAX,
  FLUSH_MS,
  LOG_ATTEMPTS,
  LOG_BYTES_MAX,
  LOG_LINE_BYTES_MAX,
  LOG_LINES_MAX,
  LOG_RATE,
  LOG_READS_MAX,
  LOG_RETRY_MS,
  LOG_TIMEOUT_MS,
} from './options.js'
import { taskLogRedactor } from './task-values.js'

type Modules = Pick<ApiModules, 'store' | 'history' | 'clock' | 'logger' | 'tailOf'>

/** The last lines of failed tasks, without their values. A record's key is "TIME TASK ENTRY", and its owners are the stack and the service. */
export class KeptLogs {
  readonly #rate: TokenBuckets
  readonly #clusterRate: TokenBuckets
  /** One read at a time on each node, so that a node that does not answer delays no other. */
  readonly #reads = new KeyedMutex()
  readonly #starts = new Mutex()
  readonly #waitingByNode = new Map<string, number>()
  readonly #unwritten: (readonly [segment: string, record: HistoryRecord])[] = []
  readonly #writes = new Mutex()
  readonly #stopped = new AbortController()

  constructor(private readonly modules: Modules) {
    this.#rate = new TokenBuckets(LOG_RATE, modules.clock)
    this.#clusterRate = new TokenBuckets(CLUSTER_LOG_RATE, modules.clock)
    setMaxListeners(0, this.#stopped.signal)
  }

  /** On the leader: reads the lines from the task's node, and stores them. Never rejects. */
  async keep(task: Task, entryId: string, timeMs: number): Promise<void> {
    const { store } = this.modules
    const { id: taskId, nodeId, serviceId, serviceAnnotations: annotations } = task
    if (isExcludedFromRetention((store.view().get('service', serviceId)?.spec?.annotations ?? annotations)?.labels))
      return
    const waiting = this.#waitingByNode.get(nodeId) ?? 0
    if (waiting >= LOG_READS_MAX || !this.#rate.take(serviceId)) return
    this.#waitingByNode.set(nodeId, waiting + 1)
    const node = namedNode(store.view(), nodeId)
    // A rollback may remove the task's secrets before its log is read.
    const redact = taskLogRedactor(store.view(), task)
    const lines = await this.#reads.run(nodeId, () => this.#read(task, redact))
    if (this.#reads.isHeld(nodeId)) this.#waitingByNode.set(nodeId, this.#waitingByNode.get(nodeId)! - 1)
    else this.#waitingByNode.delete(nodeId)
    if (lines.length === 0) return
    const data = KeptLog.encode({
      taskId,
      serviceId,
      taskName: `${annotations?.name}.${task.slot || nodeId}`,
      node,
      lines,
    })
    const key = `${Math.round(timeMs)} ${taskId} ${entryId}`
    this.#unwritten.push([
      segmentName(LOGS, timeMs),
      { key, version: 0, owners: [stackOf({ annotations }), serviceId], data },
    ])
    if (this.#unwritten.length === 1) await this.#writes.run(() => this.#write())
  }

  stop(): void {
    this.#stopped.abort()
  }

  /**
   * By entry id: the log of the first task with each error, and of the last task, oldest first. Without `withLines`, only the
   * id of the last task.
   */
  async ofEntries(entries: readonly TimelineEntry[], withLines: boolean): Promise<Map<string, KeptLog[]>> {
    const ofTasks = entries.filter(({ kind }) => kind === 'task')
    const ids = new Set(ofTasks.map(({ id }) => id))
    const logs = new Map<string, KeptLog[]>()
    for (const name of new Set(ofTasks.map(({ timeMs }) => segmentName(LOGS, timeMs))))
      for (const { key, data } of await this.modules.history.read(name)) {
        const [, taskId = '', entryId = ''] = key.split(' ')
        if (!ids.has(entryId)) continue
        logs.set(entryId, withLines ? [...(logs.get(entryId) ?? []), decoded(data)] : [KeptLog.create({ taskId })])
      }
    return new Map([...logs].map(([id, all]) => [id, withoutRepeats(all)]))
  }

  /** By task id: the logs of these services' tasks that exist, and of the last ones that were deleted. */
  async ofServices(serviceIds: readonly string[], sinceMs: number): Promise<Map<string, KeptLog>> {
    const { history, store } = this.modules
    const deletedByService = new Map(serviceIds.map((id) => [id, 0]))
    const logs = new Map<string, KeptLog>()
    for (const name of (await history.names(LOGS, sinceMs)).reverse())
      for (const { key, owners, data } of (await history.read(name)).reverse()) {
        const [serviceId, taskId] = [owners[1]!, key.split(' ')[1]!]
        const deleted = deletedByService.get(serviceId)
        if (deleted === undefined) continue
        if (!store.view().get('task', taskId)) {
          if (deleted >= DELETED_TASKS_MAX) continue
          deletedByService.set(serviceId, deleted + 1)
        }
        logs.set(taskId, decoded(data))
      }
    return logs
  }

  /** The pause after a write collects the logs of many tasks for the next one. */
  async #write(): Promise<void> {
    const { history, clock } = this.modules
    const batch = this.#unwritten.splice(0)
    for (const name of new Set(batch.map(([segment]) => segment)))
      await history.merge(
        name,
        batch.flatMap(([segment, record]) => (segment === name ? record : [])),
      )
    await clock.sleep(FLUSH_MS, this.#stopped.signal).catch(() => {}) // the manager stops
  }

  async #waitForClusterRate(): Promise<void> {
    const stopped = this.#stopped.signal
    while (!stopped.aborted && !this.#clusterRate.take(''))
      await this.modules.clock.sleep(1000 / CLUSTER_LOG_RATE.perSecond, stopped).catch(() => {}) // the manager stops
  }

  async #read(task: Task, redact: (line: LogLine) => LogLine): Promise<LogLine[]> {
    const { clock, logger, tailOf } = this.modules
    const stopped = this.#stopped.signal
    await this.#starts.run(() => this.#waitForClusterRate())
    for (let attempt = 0; attempt < LOG_ATTEMPTS && !stopped.aborted; attempt++) {
      const request = new AbortController()
      const timer = clock.after(LOG_TIMEOUT_MS, () => request.abort())
      const signal = AbortSignal.any([stopped, request.signal])
      try {
        const lines: LogLine[] = []
        for await (const response of tailOf(task, SEARCHED_LINES, signal)) {
          const received = response.lines.slice(-SEARCHED_LINES).map((line) => sanitized(redact(searchedPart(line))))
          if (lines.push(...received) >= SEARCHED_LINES) break
        }
        if (!signal.aborted) return bounded(lines, task)
      } catch (e) {
        logger.debug('failed to read the log of a failed task', { taskId: task.id, error: ShoalError.from(e).message })
      } finally {
        timer.cancel()
        request.abort()
      }
      await clock.sleep(LOG_RETRY_MS, stopped).catch(() => {}) // the manager stops
    }
    return []
  }
}

/** From a copy, since the lines would keep their whole segment in memory. */
const decoded = (data: Uint8Array): KeptLog => KeptLog.decode(Buffer.from(data))

const NEWLINE = 10
/** The last second of the year 9999. Later times cannot be formatted. */
const SECONDS_MAX = 253_402_300_799

const textOf = ({ data }: LogLine): string => Buffer.from(data).toString()

/** Leaves out the logs that repeat an error. The last one stays, and stands for its error if all have the same. */
function withoutRepeats(logs: readonly KeptLog[]): KeptLog[] {
  const distinct = withDistinctErrors(logs, ({ lines }) => lines.map(textOf))
  const last = logs.at(-1)!
  const repeatsLast = (log: KeptLog): boolean =>
    withDistinctErrors([log, last], ({ lines }) => lines.map(textOf)).length === 1
  return [...(repeatsLast(distinct.at(-1)!) ? distinct.slice(0, -1) : distinct).slice(0, EARLIER_LOGS_MAX), last]
}

/** Returns the part of a line in which values are replaced. It goes beyond what is kept, so that the cut splits no value. */
const searchedPart = (line: LogLine): LogLine => ({ ...line, data: line.data.subarray(0, 4 * LOG_LINE_BYTES_MAX) })

/** Returns a line of bounded length with a line end, and with nothing else that the node has sent. */
function sanitized({ timestamp, stream, data: whole }: LogLine): LogLine {
  const text = whole.at(-1) === NEWLINE ? whole.subarray(0, -1) : whole
  const data = Buffer.concat([
    text.subarray(0, LOG_LINE_BYTES_MAX),
    Buffer.from(text.length > LOG_LINE_BYTES_MAX ? '…\n' : '\n'),
  ])
  const isValid =
    timestamp &&
    timestamp.seconds >= 0 &&
    timestamp.seconds < SECONDS_MAX &&
    timestamp.nanos >= 0 &&
    timestamp.nanos < 1e9
  return LogLine.create({ timestamp: isValid ? timestamp : null, stream, data })
}

/** Returns the lines that fit: those with the error, which a long stack trace may follow, and then the last ones. */
function bounded(lines: readonly LogLine[], task: Task): LogLine[] {
  const stack = stackOf({ annotations: task.serviceAnnotations })
  const [linesMax, bytesMax] =
    stack === rehearsedStackOf(stack) ? [LOG_LINES_MAX, LOG_BYTES_MAX] : [SEARCHED_LINES, COPY_LOG_BYTES_MAX]
  const kept = new Set<number>()
  let bytes = 0
  for (const index of new Set([...excerptIndexes(lines.map(textOf)), ...[...lines.keys()].reverse()])) {
    bytes += lines[index]!.data.length
    if (bytes > bytesMax || kept.size === linesMax) break
    kept.add(index)
  }
  return lines.filter((_, index) => kept.has(index))
}
