// Observes the start of a project's task, for its status (common/rules/startup.ts).
import { StartupWait, type Task, TaskStartup } from '#proto'
import type { DomainCheckJson } from '../../common/api/rehearsal.js'
import { ageOfNodeTime, type Clock, millisOf, nodeTimeOf } from '../../common/index.js'
import { missingFirstPort } from '../../common/rules/first-start.js'
import { closedPort, domainPorts, isOfProject, PORT_TIMEOUT_MS } from '../../common/rules/listening.js'
import {
  failsCheck,
  hasBrokenRoot,
  isPageStatus,
  isReportedPort,
  isStartingStatus,
  NO_RESPONSE,
  RESPONSE_WAIT_MS,
  requiredPorts,
  SLOW_REQUEST_TIMEOUT_MS,
  type StartupRequests,
  startupRequests,
  startupWait,
} from '../../common/rules/startup.js'
import type { ObservedTask, TaskController } from '../contract.js'

/** How often a task is observed until it is ready, in ms. The interval grows with the time that it has run. */
const STARTING_POLL_MIN_MS = 500
const STARTING_POLL_MAX_MS = 3000
/** How often its ports are read afterwards, in ms. Its successor is expected to open them too. */
const READY_POLL_MS = 5000
/** How often "/" is requested from a task that is ready or overdue while that still gives a starting page, in ms. */
const LATE_REQUEST_MS = 30_000
/** How long a task has for the headers of its response, in ms, as with a gateway's check. */
const REQUEST_TIMEOUT_MS = 9000
/** The most ports that a task reports. Each new one is a Raft write. */
const PORTS_MAX = 16

export interface StartupWatchModules {
  readonly clock: Clock
  readonly controller: Pick<TaskController, 'observe' | 'request'>
  /** Returns the task with its present status. */
  readonly task: () => Task
}

/** Compares two reports of one task. */
export const isSameStartup = (a: TaskStartup | null, b: TaskStartup | null): boolean =>
  a && b ? Buffer.compare(TaskStartup.encode(a), TaskStartup.encode(b)) === 0 : a === b

/** A task whose health check has passed has started, whatever "/" answers. */
const hasStartingPage = ({ hasHealthCheck, rootStatus }: TaskStartup): boolean =>
  !hasHealthCheck && isStartingStatus(rootStatus)

type Statuses = Pick<TaskStartup, 'rootStatus' | 'checkStatus'>

/** A proxy may alternate between errors, and each change would be a Raft write. */
const reportedStatus = (status: number | null, earlier: number | null): number | null =>
  earlier && isStartingStatus(earlier) && isStartingStatus(status) ? earlier : status

/** Follows the start of one task. A daemon that restarts begins its waits again. */
export class StartupWatch {
  #requestingSinceMs: number | null = null
  /** Whether the task's ports can be read. Nothing else is observed otherwise. */
  #hasPorts = true
  #hasTimedOut = false

  constructor(private readonly modules: StartupWatchModules) {}

  /** Returns the report with which the task begins to run; null for a task that is not observed. */
  async initial(): Promise<TaskStartup | null> {
    if (!this.#isObserved()) return null
    return this.#next(TaskStartup.create({ wait: StartupWait.STARTUP_PORT }), 0)
  }

  /** Reports each change until there is nothing left to observe. @throws the signal's reason */
  async run(onChange: (startup: TaskStartup) => void, signal: AbortSignal): Promise<void> {
    const { clock, task } = this.modules
    while (this.#isObserved() && this.#hasPorts) {
      const { startup: before, timestamp } = task().status!
      const runningMs = clock.now() - millisOf(timestamp?.seconds ?? 0, timestamp?.nanos ?? 0)
      // A task that an earlier version has started is ready already.
      const startup = await this.#next(before ?? TaskStartup.create(), runningMs, signal)
      signal.throwIfAborted()
      if (!isSameStartup(startup, before)) onChange(startup)
      const isWaiting = startup.wait !== StartupWait.STARTUP_DONE
      const startingPollMs = Math.min(STARTING_POLL_MAX_MS, Math.max(STARTING_POLL_MIN_MS, runningMs / 30))
      if (isWaiting && !startup.isOverdue) await clock.sleep(startingPollMs, signal)
      else if (isWaiting || hasStartingPage(startup)) await clock.sleep(LATE_REQUEST_MS, signal)
      else if (runningMs < PORT_TIMEOUT_MS) await clock.sleep(READY_POLL_MS, signal)
      else return
    }
  }

  #isObserved(): boolean {
    const { spec, jobIteration, oneOff } = this.modules.task()
    return isOfProject(spec) && !jobIteration && !oneOff && this.modules.controller.observe !== undefined
  }

  /** Observes the task once. Without a signal, it sends no request. */
  async #next(before: TaskStartup, runningMs: number, signal?: AbortSignal): Promise<TaskStartup> {
    const { clock, controller } = this.modules
    const task = this.modules.task()
    const required = requiredPorts(task)
    // After an error the task counts as ready, as one whose ports cannot be read, unless it has to open one.
    const unknown: ObservedTask = { ports: required.length > 0 ? [] : null, hasHealthCheck: before.hasHealthCheck }
    const seen = await controller.observe!().catch(() => unknown)
    this.#hasPorts = seen.ports !== null
    const ports = [
      ...new Set([...before.ports, ...(seen.ports ?? []).filter((port) => isReportedPort(port, required))]),
    ]
    const listeningSinceMs = before.listeningSinceMs || (ports.length > 0 ? nodeTimeOf(clock.now()) : 0)
    const requests = startupRequests(task)
    const isWaiting = before.wait !== StartupWait.STARTUP_DONE
    // A first 404 may be a starting page too. The task's successor is awaited only if a page has followed it.
    const mayRecover =
      ((before.rootStatus === 404 && !seen.hasHealthCheck) ||
        hasBrokenRoot(before.rootStatus, task.startupProbe) ||
        failsCheck(before.checkStatus)) &&
      this.#requestingMs() < RESPONSE_WAIT_MS
    const needsRequest =
      this.#hasPorts &&
      closedPort(task) === undefined &&
      (isWaiting || mayRecover || before.rootStatus === null || hasStartingPage(before))
    const { rootStatus, checkStatus } =
      signal && requests && needsRequest ? await this.#request(requests, before, signal) : before
    const facts = {
      hasHealthCheck: seen.hasHealthCheck,
      ports: seen.ports && ports,
      hasDomain: requests !== null,
      rootStatus,
      passesCheck: isPageStatus(checkStatus),
      runningMs,
      listeningMs: ageOfNodeTime(listeningSinceMs, clock.now()),
      requestingMs: this.#requestingMs(),
    }
    const wait = isWaiting ? startupWait(facts, task.startupProbe) : before.wait
    const isDone = wait === StartupWait.STARTUP_DONE
    // After a slow start, an error gets its own time to end.
    if (isWaiting && isDone && rootStatus !== 404) this.#requestingSinceMs = null
    const ofDomains = domainPorts(task.serviceAnnotations, task.spec)
    // A service without a domain may move one of several ports to loopback on purpose.
    const expected = ofDomains.length > 0 ? ofDomains : ports.length === 0 ? (task.startupProbe?.ports ?? []) : []
    const loopbackSockets = expected.flatMap(
      (port) => (!ports.includes(port) && seen.loopbackSockets?.find((socket) => socket.endsWith(`:${port}`))) || [],
    )
    return {
      wait,
      loopbackSockets,
      isOverdue: !isDone && runningMs >= PORT_TIMEOUT_MS,
      hasHealthCheck: seen.hasHealthCheck,
      lacksFirstPort: seen.ports !== null && missingFirstPort(ports, task.startupProbe) !== '',
      ports: ports.slice(0, PORTS_MAX),
      listeningSinceMs,
      rootStatus,
      checkStatus,
      answeringSinceMs:
        isWaiting && isDone && before.rootStatus !== null ? nodeTimeOf(clock.now()) : before.answeringSinceMs,
      listeningSince: null,
      answeringSince: null,
    }
  }

  #requestingMs(): number {
    const nowMs = this.modules.clock.monotonic()
    return nowMs - (this.#requestingSinceMs ?? nowMs)
  }

  async #request({ root, check }: StartupRequests, earlier: Statuses, signal: AbortSignal): Promise<Statuses> {
    this.#requestingSinceMs ??= this.modules.clock.monotonic()
    // A slow "/" must not delay a check that passes.
    const rootTimeoutMs = this.#hasTimedOut && !check ? SLOW_REQUEST_TIMEOUT_MS : REQUEST_TIMEOUT_MS
    const [status, checkStatus] = await Promise.all([
      this.#statusOf(root, rootTimeoutMs, signal),
      check && this.#statusOf(check, REQUEST_TIMEOUT_MS, signal),
    ])
    return {
      rootStatus: reportedStatus(status, earlier.rootStatus),
      checkStatus: reportedStatus(checkStatus, earlier.checkStatus),
    }
  }

  async #statusOf(request: DomainCheckJson, timeoutMs: number, signal: AbortSignal): Promise<number> {
    const { clock, controller } = this.modules
    const abort = new AbortController()
    const stop = (): void => abort.abort()
    const timer = clock.after(timeoutMs, stop)
    signal.addEventListener('abort', stop, { once: true })
    const status = await controller.request?.(request, abort.signal).catch(() => null)
    timer.cancel()
    this.#hasTimedOut ||= abort.signal.aborted
    signal.removeEventListener('abort', stop)
    return status ?? NO_RESPONSE
  }
}
