// Runs `shoal.domain.check` against the tasks of a deployment. Their nodes send the requests, so no gateway is involved.
import { type ServiceSpec, type Task, TaskState } from '#proto'
import type { DomainCheckJson, DomainCheckResult } from '../../common/api/rehearsal.js'
import { ShoalError } from '../../common/index.js'
import { taskName } from '../../common/rules/task-template.js'
import { storedDomainLabels } from '../gateway/labels.js'
import { isRunning, isStopped } from '../objects/index.js'
import { askNode, type NodeModules } from '../projects/nodes.js'
import type { Store } from '../store/index.js'

/** How long a check may keep failing, in ms. Gateways report a failure after as long. */
const FAILING_MAX_MS = 20_000
const RETRY_MS = 1000
/** How long a node may take to answer, in ms. It gives the task less. */
export const NODE_TIMEOUT_MS = 15_000

export type CheckModules = NodeModules & { readonly store: Store }

/** Why checks have not passed. With the code `nodeFailed`, that says nothing about the revision. */
export interface CheckFailure {
  readonly code: 'checkFailed' | 'nodeFailed'
  readonly message: string
}

const failed = (message: string): CheckFailure => ({ code: 'checkFailed', message })

/** A service to check, and the specification that has its domains. That is another service's if it is a copy. */
export interface CheckedService {
  readonly name: string
  readonly spec: ServiceSpec
}

interface CheckOptions {
  readonly signal: AbortSignal
  /** For a copy: how long its tasks may take to open the ports of the domains. Routes without a check then count too. */
  readonly portTimeoutMs?: number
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

/** Has the task's node send the request. @throws if the node does not answer */
export function sendCheck(
  modules: NodeModules,
  task: Task,
  body: DomainCheckJson,
  signal: AbortSignal,
): Promise<DomainCheckResult> {
  const path = `/shoal/node/containers/${taskName(task)}/check`
  return askNode(modules, { nodeId: task.nodeId, path, body, timeoutMs: NODE_TIMEOUT_MS, signal })
}

/** Returns a failure with a line for each service with a task that has not passed; null if there is none. */
export async function checkDomains(
  modules: CheckModules,
  services: readonly CheckedService[],
  { signal, portTimeoutMs }: CheckOptions,
): Promise<CheckFailure | null> {
  const { clock, store } = modules
  const ask = async (task: Task, check: DomainCheckJson): Promise<(CheckFailure & { isClosed?: true }) | null> => {
    const subject = `its check of ${check.Host}${check.Path} has failed`
    try {
      const { Failure, IsClosed } = await sendCheck(modules, task, check, signal)
      if (IsClosed) return { ...failed(`a task does not accept connections on port ${check.Port}`), isClosed: true }
      return Failure ? failed(`${subject}: ${Failure}`) : null
    } catch (caught) {
      signal.throwIfAborted()
      return { code: 'nodeFailed', message: `${subject}: its node could not be asked: ${(caught as Error).message}` }
    }
  }
  const portDeadlineMs = clock.monotonic() + (portTimeoutMs ?? 0)
  const failureOf = async ({ name, spec }: CheckedService): Promise<CheckFailure | null> => {
    const checks = routesOf(spec)
      .map(({ check }) => check)
      .filter(({ Path }) => Path !== '' || portTimeoutMs !== undefined)
    let firstIds: readonly string[] | undefined
    for (let deadlineMs = clock.monotonic() + FAILING_MAX_MS; ; await clock.sleep(RETRY_MS, signal)) {
      const service = store.view().byName('service', name)
      if (!service || checks.length === 0 || isStopped(service)) return null
      const tasks = store.view().tasksOfService(service.id).filter(isRunning)
      firstIds ??= tasks.map(({ id }) => id)
      const [ended] = firstIds.flatMap((id) => store.view().get('task', id) ?? []).filter(hasExited)
      if (ended) return failed(`a task has ended before its check had passed: ${ended.status!.err || 'it has exited'}`)
      const results = await Promise.all(tasks.flatMap((task) => checks.map((check) => ask(task, check))))
      const failure = tasks.length > 0 ? results.find(Boolean) : failed('it has no running task for its check')
      if (!failure) return null
      if (results.some((result) => result?.isClosed) && clock.monotonic() < portDeadlineMs)
        deadlineMs = clock.monotonic() + FAILING_MAX_MS
      else if (clock.monotonic() > deadlineMs) return failure
    }
  }
  const failures = await Promise.all(services.map(failureOf))
  const lines = failures.flatMap((failure, i) => (failure ? `service ${services[i]!.name}: ${failure.message}` : []))
  const code = failures.some((failure) => failure?.code === 'nodeFailed') ? 'nodeFailed' : 'checkFailed'
  return lines.length > 0 ? { code, message: lines.join('\n') } : null
}

const hasExited = ({ status }: Task): boolean =>
  status?.state === TaskState.TASK_FAILED || status?.state === TaskState.TASK_COMPLETE
