import type { Duplex } from 'node:stream'
import { type Task, TaskEndReason, TaskState } from '#proto'
import { RUN_FAILED, RunFrame, type RunResult } from '../../common/api/run-stream.js'
import { FrameStream } from '../../common/frame-stream.js'
import { ShoalError, unlessAborted } from '../../common/index.js'
import { taskName } from '../../common/rules/task-template.js'
import { type FeatureApis, type NodeProxy, stopReason } from '../../manager/index.js'
import type { ApiModules } from '../contract.js'
import { openNodeStream } from '../node-proxy/node-request.js'

/** How long a task may wait for an address or a node. */
const SCHEDULE_TIMEOUT_MS = 10_000
/** How long the result waits for the removal of the task. */
const REMOVE_TIMEOUT_MS = 15_000
/** The exit statuses of a command that cannot be executed, or is not found. */
const START_FAILURES = [126, 127]

/**
 * One `service run`, on the manager that the client is connected to. It attaches to the task's container before it starts
 * the task, so that no output is lost, and relays the frames.
 */
export class RunSession {
  readonly #ended = new AbortController()
  readonly #tasks: FeatureApis['oneOff']
  readonly #proxy: NodeProxy
  readonly #client: FrameStream
  #node: FrameStream | null = null

  constructor(
    private readonly m: ApiModules,
    private readonly taskId: string,
    private readonly socket: Duplex,
  ) {
    this.#client = new FrameStream(socket, { clock: m.clock, side: 'runManager' })
    this.#tasks = m.cluster.features().oneOff
    this.#proxy = m.cluster.nodeProxy()!
  }

  /** Resolves when the client has the result, or is gone. */
  async run(): Promise<void> {
    const result = await Promise.race([this.#relayInput(), this.#untilFailure(), this.#execute()]).catch(
      (caught: unknown) => failure(ShoalError.from(caught).message),
    )
    this.#ended.abort()
    await this.#remove()
    this.#client.send(RunFrame.result, JSON.stringify(result))
    this.socket.end()
  }

  async #execute(): Promise<RunResult> {
    const { signal } = this.#ended
    const timeout = AbortSignal.timeout(SCHEDULE_TIMEOUT_MS)
    if (!(await this.#untilState(TaskState.TASK_ASSIGNED, timeout).catch(() => null))) {
      const task = await this.#untilState(TaskState.TASK_NEW, signal)
      return failure(`the container cannot be scheduled: ${task.status?.err || 'timed out'}`)
    }
    const task = await this.#untilState(TaskState.TASK_READY, signal)
    const connection = await openNodeStream(this.m, task.nodeId, `/shoal/node/containers/${taskName(task)}/run`, signal)
    const node = new FrameStream(connection, { clock: this.m.clock, side: 'runManager', signal })
    this.#node = node
    await this.#tasks.start(this.taskId)
    this.#client.send(RunFrame.started)
    try {
      for (;;) {
        const { type, payload } = await node.read()
        if (type === RunFrame.result) return JSON.parse(payload.toString()) as RunResult
        await this.#client.write(type, payload)
      }
    } catch {
      return failure(
        "the connection to the container's node was lost: the command is stopped, and may not have finished",
      )
    }
  }

  /** Passes the client's frames on. Before the start it sends only heartbeats. `#execute` reports a lost node. */
  async #relayInput(): Promise<RunResult> {
    for await (const { type, payload } of this.#client.untilEnd())
      await this.#node?.write(type, payload).catch(() => {})
    return failure('the client has disconnected')
  }

  /** Resolves if the task fails to start, or the cluster stops it. The command's own exit comes after its output, from the node. */
  #untilFailure(): Promise<RunResult> {
    let hasExited = false
    return this.#proxy.until((view) => {
      const task = view.get('task', this.taskId)
      hasExited ||= task?.status?.endReason === TaskEndReason.END_EXITED
      if (hasExited) return null
      if (!task?.status) return failure('the container was removed')
      const reason = stopReason(view, task)
      if (reason !== null) return failure(`the command was stopped: ${reason}`)
      if (task.status.state <= TaskState.TASK_RUNNING) return null
      const ExitCode = START_FAILURES.find((code) => code === task.status?.container?.exitCode) ?? RUN_FAILED
      return { ExitCode, Error: task.status.err || 'the container was stopped' }
    }, this.#ended.signal)
  }

  #untilState(state: TaskState, signal: AbortSignal): Promise<Task> {
    return this.#proxy.until((view) => {
      const task = view.get('task', this.taskId)
      return task?.status && task.status.state >= state ? task : null
    }, signal)
  }

  async #remove(): Promise<void> {
    const timeout = AbortSignal.timeout(REMOVE_TIMEOUT_MS)
    try {
      await unlessAborted(this.#tasks.remove(this.taskId), timeout)
      await this.#proxy.until((view) => (view.get('task', this.taskId) ? null : true), timeout)
    } catch (error) {
      // The node and the leader remove it by themselves.
      this.m.logger.debug('one-off task is not removed yet', { taskId: this.taskId, error: String(error) })
    }
  }
}

const failure = (message: string): RunResult => ({ ExitCode: RUN_FAILED, Error: message })
