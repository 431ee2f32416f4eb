import {
  type ContainerStatus,
  type LogLine,
  type LogRequest,
  Task,
  TaskEndReason,
  TaskReadiness,
  type TaskStartup,
  TaskState,
  type TaskStatus,
  UpdateOrder,
} from '#proto'
import type { Clock, Timer } from '../../common/index.js'
import { isKind, ShoalError } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { MONITOR_MAX_MS } from '../../common/rules/service-condition.js'
import { isStartingUp } from '../../common/rules/startup.js'
import { VOLUME_HAS_WRITER } from '../../common/rules/volume-writers.js'
import type { ReadinessListener, TaskController, TaskExit } from '../contract.js'
import {
  CLEANUP_MAX_MS,
  CLEANUP_MIN_MS,
  HANDOVER_MS,
  STABLE_BATCH_MS,
  TRANSIENT_STATUS_DELAY_MS,
  VOLUME_RETRY_MS,
} from '../options.js'
import { isSameListening, listeningOf, watchPorts } from './port-watch.js'
import { isSameStartup, StartupWatch } from './startup-watch.js'
import { nextStep, type StatusChange, withState } from './state-machine.js'
import { isSameStores, watchStores } from './store-watch.js'

/** What a runner needs of the set of tasks. */
export interface RunnerModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly controller: (task: Task) => TaskController
  readonly hasDependencies: (task: Task) => boolean
  readonly bootId: () => string
  /** Writes the task's record. */
  readonly save: (task: Task) => Promise<void>
  readonly forget: (taskId: string) => Promise<void>
  /** A callback that follows each write of the status. */
  readonly onStatus: (taskId: string, status: TaskStatus) => void
}

/** Why a step under way is interrupted; its controller's call is aborted with one of these as the reason. */
type Interrupt = 'stop' | 'update' | 'release'

/**
 * Drives the controller of one task from step to step, one call at a time. A changed task interrupts `prepare`, `start`
 * and `wait` only if that is necessary. After a restart of the daemon, a task continues where its record says:
 * `prepare` finds the container of a prepared one again, and one that was running is only waited for, never started a
 * second time.
 */
export class TaskRunner {
  #task: Task
  /** The last status that the managers were sent. That of `#task` may not be on disk yet. */
  #reported: TaskStatus | null
  #controller: TaskController | null = null
  #isAdopted: boolean
  #isReleased = false
  readonly #released = new AbortController()
  #isRemoving = false
  #updatePending = false
  #abort: AbortController | null = null
  #running: Promise<void> | null = null
  #kicked = false
  /** Fires when a slow task's transient state is due to be reported. */
  #reportTimer: Timer | null = null
  /** Fires when the task has run for its monitor period. */
  #monitorTimer: Timer | null = null

  constructor(
    task: Task,
    /** Whether the task comes from the records of an earlier daemon. */
    isResumed: boolean,
    /** Whether the host has the task's container. A task that had been started and has none has ended. */
    private readonly hasContainer: boolean,
    private readonly modules: RunnerModules,
  ) {
    this.#task = task
    this.#reported = task.status
    this.#isAdopted = !isResumed || this.observed < TaskState.TASK_READY
  }

  get task(): Task {
    return this.#task
  }

  get observed(): TaskState {
    return this.#task.status?.state ?? TaskState.TASK_ASSIGNED
  }

  /** Whether the task will run in a moment. */
  get isStarting(): boolean {
    const { desiredState } = this.#task
    return (
      this.#reportTimer !== null && desiredState >= TaskState.TASK_RUNNING && desiredState < TaskState.TASK_SHUTDOWN
    )
  }

  /**
   * Streams the task's log, and may run beside the other calls. A task that has not had a container yet has no lines,
   * and has lost none.
   */
  async *logs(request: LogRequest, signal: AbortSignal): AsyncIterable<LogLine> {
    const hasHadContainer = Boolean(this.#task.status?.container?.containerId)
    try {
      yield* this.controller.logs(request, signal)
    } catch (error) {
      if (hasHadContainer || !isKind(error, 'notFound')) throw error
    }
  }

  get controller(): TaskController {
    this.#controller ??= this.modules.controller(this.#task)
    return this.#controller
  }

  /** Takes a newer task object of the managers. Its status is known here already, and the desired state only rises. */
  assign(task: Task): void {
    const before = this.#task
    const desiredState = Math.max(before.desiredState, task.desiredState) as TaskState
    this.#task = { ...task, desiredState, status: before.status }
    if (desiredState >= TaskState.TASK_SHUTDOWN && before.desiredState < TaskState.TASK_SHUTDOWN)
      this.#interrupt('stop')
    else if (this.#controller !== null && !sameForContainer(before, task)) {
      this.#updatePending = true
      if (this.observed === TaskState.TASK_RUNNING) this.#interrupt('update')
    }
    this.kick()
  }

  /** Sends the last status again if the managers have an earlier one, as they do after a restore of their state. */
  repeatStatus(stored: TaskStatus | null): void {
    const reported = this.#reported
    if (!reported || !stored || reported.state < stored.state) return
    // The managers store no ports while one of them is older.
    const isHealthOutdated =
      (reported.isStable && !stored.isStable) ||
      reported.readiness !== stored.readiness ||
      reported.firstHealthCheck !== stored.firstHealthCheck ||
      !isSameStartup(reported.startup, stored.startup) ||
      !isSameStores(reported.stores, stored.stores) ||
      (stored.listening !== null && !isSameListening(reported.listening, stored.listening))
    if (reported.state > stored.state || (reported.state === TaskState.TASK_RUNNING && isHealthOutdated))
      this.modules.onStatus(this.#task.id, reported)
  }

  /** Continues if there is something to do. */
  kick(): void {
    this.#kicked = true
    this.#running ??= this.#run().finally(() => {
      this.#running = null
      if (this.#kicked && !this.#isReleased) this.kick()
    })
  }

  /**
   * Removes a task that is no longer assigned to this node: first its container, and then the record. It repeats this
   * until it succeeds or the daemon stops.
   */
  remove(): void {
    if (this.#isRemoving) return
    this.#isRemoving = true
    this.#interrupt('stop')
    this.kick()
  }

  /** Leaves the container as it is, and waits until no call is running. Call it when the daemon stops. */
  async release(): Promise<void> {
    this.#isReleased = true
    this.#reportTimer?.cancel()
    this.#monitorTimer?.cancel()
    this.#interrupt('release')
    this.#released.abort()
    await this.#running
  }

  /** Waits until nothing is being done for the task. */
  async idle(): Promise<void> {
    while (this.#running !== null) await this.#running
  }

  #interrupt(why: Interrupt): void {
    this.#abort?.abort(why)
  }

  async #run(): Promise<void> {
    try {
      while (!this.#isReleased) {
        this.#kicked = false
        if (this.#isRemoving) {
          await this.#removeAll()
          return
        }
        const step = nextStep({
          desired: this.#task.desiredState,
          observed: this.observed,
          hasDependencies: this.modules.hasDependencies(this.#task),
          isAdopted: this.#isAdopted,
        })
        if (step === 'hold') return
        await this.#step(step)
      }
    } catch (error) {
      // Only writing the records can fail here, on a full disk. What is not on disk must not be acted on or reported.
      if (this.#isReleased) return
      const { clock, logger } = this.modules
      logger.error('failed to persist task state', { taskId: this.#task.id, error: String(error) })
      this.#kicked = false
      clock.after(CLEANUP_MIN_MS, () => this.kick())
    }
  }

  async #step(step: 'accept' | 'prepare' | 'adopt' | 'start' | 'wait' | 'stop'): Promise<void> {
    switch (step) {
      case 'accept':
        return this.#transition(TaskState.TASK_ACCEPTED)
      case 'prepare':
        await this.#transition(TaskState.TASK_PREPARING)
        if (await this.#call((c, signal) => c.prepare(signal))) await this.#transition(TaskState.TASK_READY)
        return
      case 'adopt':
        if (this.observed >= TaskState.TASK_STARTING && !this.hasContainer)
          return this.#transition(TaskState.TASK_FAILED, {
            err: 'its container is gone: it was removed while the daemon was down',
            isInterrupted: true,
          })
        if (await this.#call((c, signal) => c.prepare(signal))) this.#isAdopted = true
        return
      case 'start':
        return this.#start()
      case 'wait':
        this.#startMonitor()
        if (this.#updatePending) {
          this.#updatePending = false
          if (!(await this.#call((c) => c.update(this.#task)))) return
        }
        await this.#call(async (c, signal) => this.#handleExit(await this.#wait(c, signal)))
        return
      case 'stop':
        this.#monitorTimer?.cancel()
        return this.#stop()
    }
  }

  /**
   * Starts the task. Clients look up the container of a STARTING task, so that state is reported once the container
   * runs and awaits its health check.
   */
  async #start(): Promise<void> {
    await this.#transition(TaskState.TASK_STARTING)
    const onRunning = async (): Promise<void> => {
      await this.#transition(TaskState.TASK_STARTING, await this.#containerStatus())
      this.#reportStatus()
    }
    let isRunning = false
    const isDone = await this.#call(async (c, signal) => {
      isRunning = await this.#whenVolumesAreFree(() => c.start(signal, onRunning, this.#setReadiness), signal)
      // Never reported as running: a start-first update would stop the old task for it.
      if (!isRunning) await this.#handleExit(await c.wait(signal))
    })
    if (isDone && isRunning)
      await this.#transition(TaskState.TASK_RUNNING, {
        ...(await this.#containerStatus()),
        bootId: this.modules.bootId(),
        listening: listeningOf(await this.#readPorts()),
        startup: await this.#startupWatch().initial(),
      })
  }

  /** Waits until the container has ended, and reports its readiness and its ports meanwhile. */
  async #wait(controller: TaskController, signal: AbortSignal): Promise<TaskExit> {
    const ended = new AbortController()
    watchPorts({
      clock: this.modules.clock,
      signal: ended.signal,
      task: () => this.#task,
      read: () => this.#readPorts(),
      onChange: (listening) => {
        this.#reportHealth({ listening })
        this.#startMonitor()
      },
    }).catch(() => {}) // It rejects only when it is aborted.
    const onStartup = (startup: TaskStartup): void => {
      this.#reportHealth({ startup })
      this.#startMonitor()
    }
    this.#startupWatch()
      .run(onStartup, ended.signal)
      .catch(() => {}) // The same.
    if (controller.storeSettings)
      watchStores({
        clock: this.modules.clock,
        signal: ended.signal,
        reported: () => this.#task.status?.stores ?? [],
        read: () => controller.storeSettings!(),
        onChange: (stores) => this.#reportHealth({ stores }),
      }).catch(() => {}) // The same.
    try {
      return await controller.wait(signal, this.#setReadiness)
    } finally {
      ended.abort()
    }
  }

  #startupWatch(): StartupWatch {
    return new StartupWatch({ clock: this.modules.clock, controller: this.controller, task: () => this.#task })
  }

  /**
   * Returns the ports on which the task listens. After an error the result is null and the ports count as open, so that
   * the task is not kept from its requests.
   */
  async #readPorts(): Promise<readonly number[] | null> {
    return (await this.controller.listeningPorts?.().catch(() => null)) ?? null
  }

  /** Repeats a start that the engine refuses because of another writer. The task's status names that container. */
  async #whenVolumesAreFree(start: () => Promise<boolean>, signal: AbortSignal): Promise<boolean> {
    for (;;) {
      try {
        return await start()
      } catch (caught) {
        const { code, message, fields } = ShoalError.from(caught)
        if (code !== VOLUME_HAS_WRITER) throw caught
        if (this.#task.oneOff) throw new ShoalError('conflict', code, `${message} (--volumes ro)`)
        const blockingContainerId = String(fields.containerId)
        if (this.#task.status?.blockingContainerId !== blockingContainerId) {
          await this.#transition(TaskState.TASK_STARTING, { err: message, blockingContainerId })
          this.#reportStatus()
        }
      }
      await this.modules.clock.sleep(VOLUME_RETRY_MS, signal)
    }
  }

  /** A daemon that restarts within the period starts it again: nobody has checked the task's health meanwhile. */
  #startMonitor(): void {
    const { monitor, status } = this.#task
    const isReady = !status?.readiness && !isStartingUp(this.#task)
    if (monitor !== null && !status?.isStable && isReady && this.#monitorTimer === null)
      this.#markStableAfter(Math.min(monitor / 1e6, MONITOR_MAX_MS))
  }

  #markStableAfter(ms: number): void {
    const { clock } = this.modules
    const dueMs = Math.ceil((clock.monotonic() + ms) / STABLE_BATCH_MS) * STABLE_BATCH_MS
    this.#monitorTimer = clock.after(dueMs - clock.monotonic(), () => {
      // After a pause of this process, the container's exit may not have been read yet.
      if (ms > STABLE_BATCH_MS && clock.monotonic() - dueMs > STABLE_BATCH_MS)
        return this.#markStableAfter(STABLE_BATCH_MS)
      this.#reportHealth({ isStable: true })
    })
  }

  /**
   * Records a change of the task's readiness. A task has to be ready throughout its monitor period. A backup's pause
   * does not interrupt that.
   */
  readonly #setReadiness: ReadinessListener = (readiness, err, firstHealthCheck) => {
    if (this.observed > TaskState.TASK_RUNNING || this.#isReleased) return
    if (firstHealthCheck && firstHealthCheck !== this.#task.status?.firstHealthCheck) {
      // In a start, it is sent with the change of the state or the readiness that follows.
      if (this.observed === TaskState.TASK_RUNNING) this.#reportHealth({ firstHealthCheck })
      else this.#task = { ...this.#task, status: { ...this.#task.status!, firstHealthCheck } }
    }
    if (readiness === this.#task.status?.readiness) return
    this.#reportHealth({ readiness, err })
    if (readiness === TaskReadiness.READINESS_UNHEALTHY || readiness === TaskReadiness.READINESS_PAUSED) {
      this.#monitorTimer?.cancel()
      this.#monitorTimer = null
    } else if (this.observed === TaskState.TASK_RUNNING) this.#startMonitor()
  }

  /**
   * Reports a change of the task's health without waiting for the disk. The managers keep `isStable`, and readiness is
   * determined again after a restart.
   */
  #reportHealth(
    change: Partial<
      Pick<TaskStatus, 'isStable' | 'readiness' | 'err' | 'listening' | 'startup' | 'firstHealthCheck' | 'stores'>
    >,
  ): void {
    const { logger, save } = this.modules
    this.#task = { ...this.#task, status: { ...this.#task.status!, ...change } }
    this.#reportStatus()
    save(this.#task).catch((error: unknown) =>
      logger.error('failed to persist task state', { taskId: this.#task.id, error: String(error) }),
    )
  }

  /** Handles a container that exited by itself. */
  async #handleExit({ exitCode, message, isInterrupted = false }: TaskExit): Promise<void> {
    this.#monitorTimer?.cancel()
    const seen = await this.#containerStatus()
    const container = { ...(seen.container ?? { containerId: '', pid: 0 }), pid: 0, exitCode }
    if (exitCode === 0 && !isInterrupted) return this.#transition(TaskState.TASK_COMPLETE, { ...seen, container })
    const base = exitCode === 0 ? 'task: stopped' : `task: non-zero exit (${exitCode})`
    const err = message === '' ? base : message.startsWith(base) ? message : `${base}: ${message}`
    return this.#transition(TaskState.TASK_FAILED, { ...seen, container, err, isInterrupted })
  }

  /** Runs an interruptible call. False if it was interrupted, or failed and ended the task. */
  async #call(fn: (controller: TaskController, signal: AbortSignal) => Promise<void>): Promise<boolean> {
    const abort = new AbortController()
    this.#abort = abort
    // A stop that came between two calls finds no call to interrupt.
    if (this.#task.desiredState >= TaskState.TASK_SHUTDOWN || this.#isRemoving) abort.abort('stop')
    if (this.#isReleased) abort.abort('release')
    try {
      if (abort.signal.aborted) return false
      await fn(this.controller, abort.signal)
      return !this.#isReleased
    } catch (caught) {
      if (abort.signal.aborted) return false
      await this.#handleFailure(ShoalError.from(caught))
      return false
    } finally {
      this.#abort = null
    }
  }

  async #handleFailure(error: ShoalError): Promise<void> {
    this.#monitorTimer?.cancel()
    const { logger } = this.modules
    // A container that was half started, or became unhealthy, must not continue beside its replacement.
    if (this.observed >= TaskState.TASK_STARTING)
      await this.controller.shutdown().catch((e: unknown) => {
        logger.warn('failed to stop the container of a failed task', { taskId: this.#task.id, error: String(e) })
      })
    // As in Swarm, a task that never got as far as a start is rejected.
    const isRejected = this.observed < TaskState.TASK_STARTING || error.fields.rejected === true
    const state = isRejected ? TaskState.TASK_REJECTED : TaskState.TASK_FAILED
    const endReason = error.code === 'unhealthy' ? TaskEndReason.END_UNHEALTHY : TaskEndReason.END_REJECTED
    await this.#transition(state, { ...(await this.#containerStatus()), err: error.message, endReason })
  }

  async #stop(): Promise<void> {
    // Before anything was prepared, there is nothing to stop.
    if (this.observed === TaskState.TASK_RUNNING && this.#task.replace === UpdateOrder.START_FIRST) {
      await this.#pause(HANDOVER_MS)
      if (this.#isReleased) return
    }
    if (this.observed === TaskState.TASK_RUNNING && this.#task.networks.some((n) => n.network?.spec?.gateway)) {
      await this.#drain()
      if (this.#isReleased) return
    }
    if (this.observed >= TaskState.TASK_PREPARING)
      await this.#retryWithBackoff('stopping', () => this.controller.shutdown())
    if (this.#isReleased) return
    const seen = this.observed >= TaskState.TASK_PREPARING ? await this.#containerStatus() : {}
    await this.#transition(TaskState.TASK_SHUTDOWN, seen)
  }

  /**
   * Waits until the task's requests have finished. Only the daemon's stop ends the wait early: a task that is removed
   * meanwhile still finishes its requests.
   */
  async #drain(): Promise<void> {
    // Gateways have to learn of the stop first. After a handover the task has waited for that already.
    if (this.#task.replace !== UpdateOrder.START_FIRST) await this.#pause(HANDOVER_MS)
    await this.controller.drain?.(this.#released.signal).catch((error: unknown) => {
      if (!this.#isReleased)
        this.modules.logger.warn('failed to drain task', { taskId: this.#task.id, error: String(error) })
    })
  }

  async #removeAll(): Promise<void> {
    if (this.observed <= TaskState.TASK_RUNNING) await this.#stop()
    if (this.#isReleased) return
    await this.#retryWithBackoff('removing', () => this.controller.remove())
    if (this.#isReleased) return
    await this.modules.forget(this.#task.id)
    this.#isReleased = true
  }

  /** Reads the container's state and ports. Errors are ignored, since the step itself succeeded. */
  async #containerStatus(): Promise<Partial<Pick<TaskStatus, 'container' | 'ports'>>> {
    try {
      const { container, ports } = await this.controller.status()
      const known: ContainerStatus | null = container ?? this.#task.status?.container ?? null
      return { container: known, ports: [...ports] }
    } catch (error) {
      this.modules.logger.debug('failed to get container status of task', {
        taskId: this.#task.id,
        error: String(error),
      })
      return {}
    }
  }

  async #retryWithBackoff(what: string, fn: () => Promise<void>): Promise<void> {
    const { logger } = this.modules
    for (let waitMs = CLEANUP_MIN_MS; !this.#isReleased; waitMs = Math.min(CLEANUP_MAX_MS, waitMs * 2)) {
      try {
        return await fn()
      } catch (error) {
        logger.warn(`${what} a task's container failed, retrying`, {
          taskId: this.#task.id,
          error: String(error),
          waitMs,
        })
        await this.#pause(waitMs)
      }
    }
  }

  /** Waits before another attempt. A release and a stop of the task end the wait early. */
  async #pause(ms: number): Promise<void> {
    const abort = new AbortController()
    this.#abort = abort
    await this.modules.clock.sleep(ms, abort.signal).catch(() => {})
    this.#abort = null
  }

  /**
   * Changes the task's state. States before STARTING are not persisted, since their steps are idempotent. Transient
   * states are reported only if a task is slow, since each report is a Raft write.
   */
  async #transition(state: TaskState, change: StatusChange = {}): Promise<void> {
    const next = withState(this.#task, state, change, this.modules.clock.now())
    if (next === null || (this.observed === state && this.#task.status !== null && Object.keys(change).length === 0))
      return
    const before = this.#task.status
    this.#task = next
    try {
      if (state >= TaskState.TASK_STARTING) await this.modules.save(next)
    } catch (error) {
      this.#task = { ...this.#task, status: before }
      throw error
    }
    // The managers wait for READY before they stop a predecessor or time a wait for dependencies, and `service run`
    // before it attaches.
    const isAwaited =
      state === TaskState.TASK_READY && (next.predecessorId !== '' || next.awaitsDependencies || next.oneOff !== null)
    if (state >= TaskState.TASK_RUNNING || isAwaited) this.#reportStatus()
    else if (!this.#isReleased)
      this.#reportTimer ??= this.modules.clock.after(TRANSIENT_STATUS_DELAY_MS, () => this.#reportTransientStatus())
  }

  #reportTransientStatus(): void {
    this.#reportTimer = null
    if (this.observed < TaskState.TASK_RUNNING) this.#reportStatus() // else it is just being written
  }

  #reportStatus(): void {
    this.#reportTimer?.cancel()
    this.#reportTimer = null
    this.#reported = this.#task.status!
    this.modules.onStatus(this.#task.id, this.#reported)
  }
}

/** Whether two versions of a task give the same container. Their desired state, status and version may differ. */
function sameForContainer(a: Task, b: Task): boolean {
  const bare = (t: Task): Uint8Array =>
    Task.encode({
      ...t,
      meta: null,
      status: null,
      desiredState: 0,
      startAfter: null,
      replace: null,
      isMisplaced: false,
      monitor: null,
      earlierFailures: 0,
      blockedStop: null,
      hold: null,
      spec: t.spec?.container ? { ...t.spec, container: { ...t.spec.container, pullOptions: null } } : t.spec,
    })
  return Buffer.compare(bare(a), bare(b)) === 0
}
