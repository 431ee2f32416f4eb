import { setMaxListeners } from 'node:events'
import { type Client, Metadata } from '@grpc/grpc-js'
import {
  Control,
  type KeptLog,
  type LogLine,
  LogRequest,
  ServiceLogsRequest,
  ServiceLogsResponse,
  type Task,
  TaskState,
} from '#proto'
import { type DialGrpc, dialGrpc, openServerStream, type TlsIdentity } from '../../common/grpc/index.js'
import {
  type Clock,
  isKind,
  notFound,
  runInSlices,
  ShoalError,
  STACK_LABEL,
  type Steps,
  type Timer,
  unavailable,
} from '../../common/index.js'
import { type Dispatcher, NodeDeadlines } from '../dispatcher/index.js'
import { isLostNode, millis, stateOf, timestamp } from '../objects/index.js'
import type { ReadView, Store } from '../store/index.js'
import { Channel } from './channel.js'
import { LogCursor } from './cursor.js'
import { keptLines } from './kept-lines.js'
import { readStream } from './read-stream.js'
import { inTimeOrder } from './time-order.js'

/** How many batches of lines may wait for the reader. With more, the nodes are slowed down. */
const BUFFERED_BATCHES_MAX = 64
/**
 * How long existing lines are collected to be sorted by time, in ms. Without `follow` the wait ends with the last node.
 * It outlasts the wait for a node that has failed, after which the kept lines of its earlier tasks arrive.
 */
const SORT_WINDOW_MS = 30_000
const FOLLOW_SORT_WINDOW_MS = 500
/** How long to wait before a followed log is requested again from a node that lost its session, in ms. */
const RESUBSCRIBE_MS = 1_000
/** Without `follow`: for how long a healthy node without a session is asked again, and how often, in ms. */
const RECONNECT_TIMEOUT_MS = 5_000
const RECONNECT_POLL_MS = 200

/** Without `follow`: how long a node that is not down may send nothing, in ms. It may be searching a large log. */
const SILENCE_TIMEOUT_MS = 300_000

/** How many nodes are asked in one iteration of the event loop. */
const SUBSCRIPTIONS_PER_SLICE = 20

/** The most streams on one connection to another manager, which accepts 1,000. */
const RELAY_STREAMS_MAX = 500

type Sink = Pick<Channel<ServiceLogsResponse>, 'push'>

export interface LogModules {
  readonly store: Store
  readonly clock: Clock
  readonly dispatcher: Pick<Dispatcher, 'holds' | 'logs'>
  /** On the leader: the manager that holds the node's session. */
  readonly managerOf: (nodeId: string) => string | null
  readonly identity: () => TlsIdentity
  readonly dial?: DialGrpc
  /** By task id: the last lines of these services' failed tasks. */
  readonly keptLogs: (serviceIds: readonly string[], sinceMs: number) => Promise<ReadonlyMap<string, KeptLog>>
}

/**
 * Collects the log lines of a service. It asks only nodes that have tasks of it, each through the manager that holds
 * its session. If a node cannot be asked, a warning appears in the log.
 */
export class LogBroker {
  /** The connections to other managers. Streams share them, since each costs a TLS handshake. */
  readonly #relays = new Set<{ readonly address: string; readonly client: Client; streams: number }>()
  readonly #deadlines: NodeDeadlines

  constructor(private readonly modules: LogModules) {
    this.#deadlines = new NodeDeadlines(modules.store)
  }

  /** The lines for a client; on the leader only. */
  async *logs(request: ServiceLogsRequest, signal: AbortSignal): AsyncGenerator<ServiceLogsResponse> {
    const { store, clock } = this.modules
    const options = request.options ?? LogRequest.create({ stdout: true, stderr: true, tail: -1 })
    if (options.examination) {
      yield* this.#examine(options, signal)
      return
    }
    const wanted = wantedTasks(request)
    const serviceIds = [
      ...request.serviceIds,
      ...request.taskIds.flatMap((id) => store.view().get('task', id)?.serviceId ?? []),
    ]
    const kept = await this.modules.keptLogs(serviceIds, millis(options.since))
    const end = new AbortController()
    setMaxListeners(0, end.signal) // each subscription listens
    const stopped = (): void => end.abort(signal.reason)
    signal.addEventListener('abort', stopped, { once: true })
    const channel = new Channel<ServiceLogsResponse>(BUFFERED_BATCHES_MAX)
    end.signal.addEventListener('abort', () => channel.close(), { once: true })
    const subscribed = new Set<string>()
    let open = 0
    const ended = (): void => {
      if (--open === 0 && !options.follow) channel.close()
    }
    const subscribe = async (tasks: Iterable<Task>, from: LogRequest): Promise<void> => {
      open++
      const groups = await runInSlices(groupByNode(tasks, request, subscribed, kept), { clock })
      for (const [i, { nodeId, isPast, ids }] of groups.entries()) {
        if (i > 0 && i % SUBSCRIPTIONS_PER_SLICE === 0) await clock.sleep(0)
        if (end.signal.aborted) break
        open++
        const subscription = { ...from, taskIds: ids }
        const reading = isPast
          ? this.#pumpPast(nodeId, subscription, kept, channel, end.signal)
          : options.follow
            ? this.#follow(nodeId, subscription, channel, end.signal)
            : this.#pump(nodeId, subscription, channel, end.signal)
        void reading.finally(ended)
      }
      ended()
    }
    const view = store.view()
    for (const id of request.serviceIds)
      if (!view.get('service', id)) throw notFound('serviceNotFound', `service ${id} not found`)
    for (const id of request.taskIds) if (!view.get('task', id)) throw notFound('taskNotFound', `task ${id} not found`)
    if (options.withDeletedTasks) {
      const deleted = [...kept.values()].filter(
        (log) => request.serviceIds.includes(log.serviceId) && !view.get('task', log.taskId),
      )
      open++
      void pushKept(deleted.reverse(), options, channel).finally(ended)
    }
    const first = subscribe(requestedTasks(view, request), options)
    // Tasks that start later are followed from their first line.
    const later = { ...options, tail: -1, since: null }
    const stop = store.onCommit((commit) => {
      if (!options.follow) return
      const events = commit.events.flatMap((e) => (e.kind === 'task' && e.action !== 'remove' ? [e.object] : []))
      const tasks = events.filter(wanted)
      if (tasks.length > 0) void first.then(() => subscribe(tasks, later))
    })
    try {
      if (signal.aborted) return
      await first
      yield* inTimeOrder(channel, { clock, windowMs: options.follow ? FOLLOW_SORT_WINDOW_MS : SORT_WINDOW_MS })
    } finally {
      stop()
      signal.removeEventListener('abort', stopped)
      end.abort()
    }
  }

  /** The last lines of one task, from its node. @throws unavailable if that has no session */
  tailOf({ id, nodeId }: Task, tail: number, signal: AbortSignal): AsyncIterable<ServiceLogsResponse> {
    return this.#ofNode(nodeId, LogRequest.create({ taskIds: [id], stdout: true, stderr: true, tail }), signal)
  }

  /** Runs `shoal network doctor` on each node. Each yields one line: its findings, or why it failed. */
  async *#examine(options: LogRequest, signal: AbortSignal): AsyncGenerator<ServiceLogsResponse> {
    const channel = new Channel<ServiceLogsResponse>(BUFFERED_BATCHES_MAX)
    const nodes = this.modules.store.view().list('node')
    void Promise.all(nodes.map((n) => this.#pump(n.id, options, channel, signal))).then(() => channel.close())
    yield* channel
  }

  /** Answers another manager, with the lines of nodes whose session is here. */
  async *local(
    request: ServiceLogsRequest,
    nodeIds: readonly string[],
    signal: AbortSignal,
  ): AsyncGenerator<ServiceLogsResponse> {
    const options = { ...(request.options ?? LogRequest.create()), taskIds: [...request.taskIds] }
    for (const nodeId of nodeIds)
      for await (const chunk of this.modules.dispatcher.logs(nodeId, options, signal)) {
        const lines = withoutDeleted(this.modules.store.view(), chunk.lines)
        if (lines.length > 0) yield ServiceLogsResponse.create({ lines })
        if (chunk.end && chunk.error !== '') yield this.#warning(nodeId, request.taskIds, chunk.error)
      }
  }

  /**
   * Follows tasks of one node. If the node's session is lost, as when its daemon restarts, the reader gets one warning,
   * and each log continues after its last line once the node is back.
   */
  async #follow(nodeId: string, options: LogRequest, sink: Sink, signal: AbortSignal): Promise<void> {
    const { store, clock } = this.modules
    const cursors = new Map(options.taskIds.map((id) => [id, new LogCursor()]))
    // With a tail of 0, a second subscription would skip what was written since the first.
    const fromStart = options.tail === 0 ? { ...options, tail: -1, since: timestamp(clock.now()) } : options
    let hasWarned = false
    /** Returns false if the subscription was interrupted. */
    const read = async (request: LogRequest): Promise<boolean> => {
      try {
        for await (const message of this.#ofNode(nodeId, request, signal)) {
          hasWarned = false
          const lines = message.lines.filter((line) => cursors.get(line.taskId)?.advance(line) ?? true)
          if (!(await sink.push({ ...message, lines }))) break
        }
        return true
      } catch (e) {
        if (hasWarned || signal.aborted) return false
        hasWarned = true
        await sink.push(this.#warning(nodeId, request.taskIds, ShoalError.from(e).message))
        return false
      }
    }
    const resume = async (taskId: string, cursor: LogCursor): Promise<void> => {
      do {
        await clock.sleep(RESUBSCRIBE_MS, signal).catch(() => {}) // the reader has left
        if (signal.aborted || !store.view().get('task', taskId)) return
      } while (!(await read({ ...(cursor.resume(options) ?? fromStart), taskIds: [taskId] })))
    }
    if (!(await read(options))) await Promise.all([...cursors].map(([id, cursor]) => resume(id, cursor)))
  }

  /** Containers and nodes of ended tasks may be gone. Their kept lines are shown then, without a warning about the rest. */
  async #pumpPast(
    nodeId: string,
    options: LogRequest,
    kept: ReadonlyMap<string, KeptLog>,
    sink: Sink,
    signal: AbortSignal,
  ): Promise<void> {
    const missing = new Set(options.taskIds)
    const push = async (response: ServiceLogsResponse): Promise<boolean> => {
      for (const { taskId } of response.lines) missing.delete(taskId)
      return response.warning !== '' || sink.push(response)
    }
    await this.#pump(nodeId, options, { push }, signal)
    await pushKept(
      [...missing].flatMap((id) => kept.get(id) ?? []),
      options,
      sink,
    )
  }

  /** A healthy node has no session while it moves to another manager. It is asked again, unless lines would be repeated. */
  async #pump(nodeId: string, options: LogRequest, channel: Sink, signal: AbortSignal): Promise<void> {
    const { store, clock } = this.modules
    const deadlineMs = clock.monotonic() + RECONNECT_TIMEOUT_MS
    let hasAnswered = false
    while (!signal.aborted) {
      try {
        for await (const message of this.#ofNode(nodeId, options, signal)) {
          hasAnswered = true
          if (!(await channel.push(message))) break
        }
        return
      } catch (e) {
        const node = store.view().get('node', nodeId)
        const isHealthy = !isLostNode(node) && !node?.status?.unresponsive
        if (hasAnswered || !isHealthy || !isKind(e, 'unavailable') || clock.monotonic() >= deadlineMs) {
          if (!signal.aborted) await channel.push(this.#warning(nodeId, options.taskIds, ShoalError.from(e).message))
          return
        }
      }
      await clock.sleep(RECONNECT_POLL_MS, signal).catch(() => {}) // the reader has left
    }
  }

  /** The lines of one node. @throws unavailable if it has no session, goes down or stays silent */
  async *#ofNode(nodeId: string, options: LogRequest, signal: AbortSignal): AsyncGenerator<ServiceLogsResponse> {
    const end = new AbortController()
    const stop = (reason: unknown): void => end.abort(reason)
    const expire = (): void => stop(unavailable('nodeSilent', `it has sent nothing for ${SILENCE_TIMEOUT_MS / 1000} s`))
    const startTimer = (): Timer | null =>
      options.follow ? null : this.modules.clock.after(SILENCE_TIMEOUT_MS, expire)
    if (signal.aborted) return
    signal.addEventListener('abort', stop)
    const unwatch = this.#deadlines.watch(nodeId, stop)
    let timer = startTimer()
    try {
      for await (const response of this.#subscribe(nodeId, options, end.signal)) {
        // The time that a slow reader takes does not count.
        timer?.cancel()
        yield response
        timer = startTimer()
      }
      if (!signal.aborted) end.signal.throwIfAborted()
    } finally {
      timer?.cancel()
      unwatch()
      signal.removeEventListener('abort', stop)
    }
  }

  #subscribe(nodeId: string, options: LogRequest, signal: AbortSignal): AsyncIterable<ServiceLogsResponse> {
    const { dispatcher, managerOf, store } = this.modules
    const request = ServiceLogsRequest.create({ taskIds: options.taskIds, options })
    if (dispatcher.holds(nodeId)) return this.local(request, [nodeId], signal)
    const manager = managerOf(nodeId)
    const address = manager === null ? '' : (store.view().get('node', manager)?.managerStatus?.address ?? '')
    if (address === '') throw unavailable('nodeDown', 'the node is not connected to any manager')
    return this.#relayed(address, request, nodeId, signal)
  }

  async *#relayed(
    address: string,
    request: ServiceLogsRequest,
    nodeId: string,
    signal: AbortSignal,
  ): AsyncGenerator<ServiceLogsResponse> {
    let relay = [...this.#relays].find((r) => r.address === address && r.streams < RELAY_STREAMS_MAX)
    relay ??= {
      address,
      client: (this.modules.dial ?? dialGrpc)({ address, identity: this.modules.identity() }),
      streams: 0,
    }
    this.#relays.add(relay)
    relay.streams++
    const metadata = new Metadata()
    metadata.set(LOCAL_NODES, nodeId)
    try {
      yield* readStream(openServerStream(relay.client, Control.Logs, request, metadata), signal)
    } finally {
      if (--relay.streams === 0) {
        this.#relays.delete(relay)
        relay.client.close()
      }
    }
  }

  #warning(nodeId: string, taskIds: readonly string[], reason: string): ServiceLogsResponse {
    const view = this.modules.store.view()
    const name = view.get('node', nodeId)?.description?.hostname || nodeId
    const task = view.get('task', taskIds[0] ?? '')
    const hint =
      task && view.cluster()?.spec?.logRetentionSeconds ? '; shoal service logs --kept shows their copies' : ''
    return ServiceLogsResponse.create({
      warning: `logs of node ${name} (${nodeId}) are not available: ${reason}${hint}`,
      attributes: {
        'com.docker.swarm.node.id': nodeId,
        'com.docker.swarm.service.id': task?.serviceId ?? '',
        'com.docker.swarm.task.id': task?.id ?? '',
      },
    })
  }
}

/** Drops the lines that an admin has deleted. The containers' own files still have them. */
function withoutDeleted(view: ReadView, lines: LogLine[]): LogLine[] {
  const deletions = view.cluster()?.logDeletions ?? []
  if (deletions.length === 0) return lines
  const deletedMs = new Map(deletions.map(({ service, timeMs }) => [service, timeMs]))
  return lines.filter((line) => {
    const service = view.get('task', line.taskId)?.serviceAnnotations?.name ?? ''
    return millis(line.timestamp) >= (deletedMs.get(service) ?? 0)
  })
}

async function pushKept(logs: readonly KeptLog[], options: LogRequest, sink: Sink): Promise<void> {
  for (const log of logs) if (!(await sink.push(keptLines(log, options)))) return
}

function* requestedTasks(view: ReadView, request: ServiceLogsRequest): Iterable<Task> {
  for (const id of request.serviceIds) yield* view.iterateTasksOfService(id)
  yield* request.taskIds.flatMap((id) => view.get('task', id) ?? [])
}

/** The tasks of one subscription. */
interface Group {
  readonly nodeId: string
  readonly isPast: boolean
  readonly ids: string[]
}

/** Groups the tasks that can be asked for and are not in `subscribed`, and adds them to it. */
function* groupByNode(
  tasks: Iterable<Task>,
  request: ServiceLogsRequest,
  subscribed: Set<string>,
  kept: ReadonlyMap<string, KeptLog>,
): Steps<Group[]> {
  const groups = new Map<string, Group>()
  for (const t of tasks) {
    yield
    if (subscribed.has(t.id) || t.nodeId === '' || stateOf(t) < TaskState.TASK_ASSIGNED) continue
    // A follower asks once the task has started. Others ask now, since the node may be ahead of its last report.
    if (request.options?.follow && !hasStarted(t)) continue
    subscribed.add(t.id)
    const isPast = kept.has(t.id) || (isReplaced(t) && !request.taskIds.includes(t.id))
    const key = `${t.nodeId} ${isPast}`
    groups.getOrInsertComputed(key, () => ({ nodeId: t.nodeId, isPast, ids: [] })).ids.push(t.id)
  }
  return [...groups.values()]
}

/**
 * Whether the task's container has been started. Before that its node may know neither task nor container, and would
 * end a subscription at once. A task that is starting has a process while it waits for its health check.
 */
function hasStarted({ status }: Task): boolean {
  if (status?.state === TaskState.TASK_STARTING) return (status.container?.pid ?? 0) > 0
  if (status?.state === TaskState.TASK_REJECTED) return false
  return (status?.state ?? 0) >= TaskState.TASK_RUNNING
}

/** The task has ended, and is not to run any more. */
const isReplaced = (t: Task): boolean => t.desiredState > TaskState.TASK_COMPLETE && stateOf(t) > TaskState.TASK_RUNNING

function wantedTasks(request: ServiceLogsRequest): (task: Task) => boolean {
  const services = new Set(request.serviceIds)
  const tasks = new Set(request.taskIds)
  const isInStack = (t: Task): boolean =>
    request.stack !== '' && t.serviceAnnotations?.labels[STACK_LABEL] === request.stack
  return (t) => services.has(t.serviceId) || tasks.has(t.id) || isInStack(t)
}

/** A header that asks a manager for the logs of only those nodes whose sessions it holds itself (logs/). */
export const LOCAL_NODES = 'shoal-local-nodes'
