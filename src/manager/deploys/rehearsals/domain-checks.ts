// Runs `shoal.domain.check` against the tasks of a deployment. Their nodes send the requests, so no gateway is involved.

import type { ProbeFailure, ServiceSpec, Task } from '#proto'
import type { DomainCheckJson, DomainCheckResult } from '../../../common/api/rehearsal.js'
import { ShoalError } from '../../../common/index.js'
import { redactQueries } from '../../../common/redact.js'
import {
  awaitsResponse,
  isStartingStatus,
  isStartingUp,
  NO_RESPONSE,
  SLOW_REQUEST_TIMEOUT_MS,
  startupText,
} from '../../../common/rules/startup.js'
import { taskName } from '../../../common/rules/task-template.js'
import { storedDomainLabels } from '../../gateway/labels.js'
import { isRunning, isTerminal, isWanted, serves } from '../../objects/index.js'
import { isStopped } from '../../project-policy/index.js'
import type { ReadView, Store } from '../../store/index.js'
import { askNode, type NodeModules } from '../projects/nodes.js'
import { limitText, waitText } from './probe-rules.js'
import { exitText, fatalExit, slotsNamed } from './task-exits.js'

/** How long a check may keep failing, in ms. Gateways report a failure after as long. */
const FAILING_MAX_MS = 20_000
const RETRY_MS = 1000
/** How long a node may take to answer, in ms. It gives the task less. */
export const NODE_TIMEOUT_MS = 15_000

export type CheckModules = NodeModules & { readonly store: Store }

/** Adds a line to the message of the running phase, unless it has that line already. */
export type OnWait = (line: string) => Promise<void>

/** Returns an `OnWait` that passes all its lines so far to `store`. */
export function waitReporter(store: (message: string) => Promise<void>): OnWait {
  const lines = new Set<string>()
  return async (line) => {
    if (!lines.has(line)) await store([...lines.add(line)].join('\n'))
  }
}

/** Why checks have not passed. With the code `nodeFailed`, that says nothing about the revision. */
export interface CheckFailure {
  readonly code: 'checkFailed' | 'nodeFailed'
  readonly message: string
  /** The pages that have failed. The message does not name them. */
  readonly pages?: readonly ProbeFailure[]
}

const failed = (message: string): CheckFailure => ({ code: 'checkFailed', message })

/** `awaited` is set while the task may still be starting, and says what it has yet to do. */
type TaskFailure = CheckFailure & { readonly awaited?: string }

const closed = ({ Port }: DomainCheckJson): TaskFailure => ({
  ...failed(`a task does not accept connections on port ${Port}`),
  awaited: `open port ${Port}`,
})

/** A service to check, and the specification that has its domains. That is another service's if it is a copy. */
export interface CheckedService {
  readonly name: string
  readonly spec: ServiceSpec
}

interface CheckOptions {
  readonly signal: AbortSignal
  /** How long the tasks may take to open the ports of the domains and to answer, in ms. */
  readonly portTimeoutMs: number
  readonly onWait: OnWait
}

/** Returns the routes of a service, each with its check. The check of a route without the label has the path "". */
export function routesOf(spec: ServiceSpec): { name: string; path: string; check: DomainCheckJson }[] {
  const labels = storedDomainLabels(spec)
  if (!labels || labels instanceof ShoalError) return []
  return labels.routes.map(({ name, path, port, checkPath }) => {
    const Host = name.replace(/^\*/, 'shoal-check')
    const check = { Port: port, Path: checkPath ?? '', Host, HTTPS: labels.tls !== 'none', H2C: labels.isH2c }
    return { name, path, check }
  })
}

/** Returns the domains, with their paths, of all services and of these further ones. */
export const allRoutesWith = (view: ReadView, specs: readonly ServiceSpec[]): string[] =>
  [...specs, ...view.list('service').map(({ spec }) => spec!)].flatMap(routesOf).map(({ name, path }) => name + path)

/** Has the task's node send the request. @throws if the node does not answer */
export function sendCheck(
  modules: NodeModules,
  task: Task,
  body: DomainCheckJson,
  signal: AbortSignal,
): Promise<DomainCheckResult> {
  const path = `/shoal/node/containers/${taskName(task)}/check`
  const timeoutMs = NODE_TIMEOUT_MS + (body.WaitsLonger ? SLOW_REQUEST_TIMEOUT_MS : 0)
  return askNode(modules, { nodeId: task.nodeId, path, body, timeoutMs, signal })
}

/**
 * Waits until the tasks accept connections on the ports of their domains, and pass their checks. Returns a failure with a line for
 * each service with a task that has not passed; null if there is none.
 */
export async function checkDomains(
  modules: CheckModules,
  services: readonly CheckedService[],
  { signal, portTimeoutMs, onWait }: CheckOptions,
): Promise<CheckFailure | null> {
  const { clock, store } = modules
  const ask = async (task: Task, check: DomainCheckJson): Promise<TaskFailure | null> => {
    const subject = `its check of ${check.Host}${redactQueries(check.Path)} has failed`
    try {
      const { Failure, IsClosed, Status = NO_RESPONSE } = await sendCheck(modules, task, check, signal)
      if (IsClosed) return closed(check)
      if (!Failure) return null
      return { ...failed(`${subject}: ${Failure}`), ...(isStartingStatus(Status) && { awaited: 'pass its check' }) }
    } catch (caught) {
      signal.throwIfAborted()
      return { code: 'nodeFailed', message: `${subject}: its node could not be asked: ${(caught as Error).message}` }
    }
  }
  const portDeadlineMs = clock.monotonic() + portTimeoutMs
  const failureOf = async ({ name, spec }: CheckedService): Promise<CheckFailure | null> => {
    const checks = routesOf(spec).map(({ check }) => check)
    const before = slotsNamed(store.view(), name)
    for (let deadlineMs = clock.monotonic() + FAILING_MAX_MS; ; await clock.sleep(RETRY_MS, signal)) {
      const service = store.view().byName('service', name)
      if (!service || checks.length === 0 || isStopped(service)) return null
      const ended = fatalExit(slotsNamed(store.view(), name), before)
      if (ended) return failed(`a task has ended before its check had passed: ${exitText(ended)}`)
      const all = store.view().tasksOfService(service.id)
      const tasks = all.filter(isRunning)
      const results = await Promise.all(tasks.flatMap((task) => checks.map((check) => ask(task, check))))
      // The gateways go by the stored status, which follows the port by a moment.
      if (!tasks.some((task) => serves(task, service))) results.push(unreadyFailure(all, checks[0]!))
      const failure = results.find(Boolean)
      if (!failure) return null
      const awaited = results.find((result) => result?.awaited)?.awaited
      if (awaited && clock.monotonic() < portDeadlineMs) {
        await onWait(waitText(`${name} to ${awaited}`, portTimeoutMs))
        deadlineMs = clock.monotonic() + FAILING_MAX_MS
      } else if (clock.monotonic() > deadlineMs)
        return awaited ? { ...failure, message: `${failure.message} ${limitText(portTimeoutMs)}` } : failure
    }
  }
  const failures = await Promise.all(services.map(failureOf))
  const lines = failures.flatMap((failure, i) => (failure ? `service ${services[i]!.name}: ${failure.message}` : []))
  const code = failures.some((failure) => failure?.code === 'nodeFailed') ? 'nodeFailed' : 'checkFailed'
  return lines.length > 0 ? { code, message: lines.join('\n') } : null
}

/** Returns the failure of a service with these tasks, of which none serves. */
function unreadyFailure(tasks: readonly Task[], check: DomainCheckJson): TaskFailure {
  const silent = tasks.filter(isRunning).find(awaitsResponse)
  if (silent) return { ...failed(`a task ${startupText(silent)}`), awaited: 'answer' }
  const isAwaited = tasks.some((task) => isStarting(task) || (isRunning(task) && isStartingUp(task)))
  return isAwaited ? closed(check) : failed('it has no ready task')
}

const isStarting = (task: Task): boolean => isWanted(task) && !isTerminal(task) && !isRunning(task)
