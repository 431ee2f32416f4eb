// Runs `shoal.domain.check` against the tasks of a deployment. Their nodes send the requests, so no gateway is involved.
import type { ServiceSpec, Task } from '#proto'
import type { DomainCheckJson } from '../../common/api/rehearsal.js'
import { ShoalError } from '../../common/index.js'
import { taskName } from '../../common/rules/task-template.js'
import { storedDomainLabels } from '../gateway/labels.js'
import { isRunning, isStopped } from '../objects/index.js'
import type { Store } from '../store/index.js'
import { askNode, type NodeModules } from './nodes.js'

/** How long a check may keep failing, in ms. Gateways report a failure after as long. */
const FAILING_MAX_MS = 20_000
const RETRY_MS = 1000
/** How long a node may take to answer, in ms. It gives the task less. */
const NODE_TIMEOUT_MS = 15_000

const NODE_FAILURE = 'its node could not be asked'

/** Whether a result of `checkDomains` says nothing about the revision. */
export const isNodeFailure = (error: string): boolean => error.includes(NODE_FAILURE)

/** A service to check, and the specification that has its domains. That is another service's if it is a copy. */
export interface CheckedService {
  readonly name: string
  readonly spec: ServiceSpec
}

function checksOf(spec: ServiceSpec): DomainCheckJson[] {
  const labels = storedDomainLabels(spec)
  if (!labels || labels instanceof ShoalError) return []
  return labels.routes.flatMap(({ name, port, checkPath }) => {
    const Host = name.replace(/^\*/, 'shoal-check')
    return checkPath ? { Port: port, Path: checkPath, Host, HTTPS: labels.tls !== 'none', H2C: labels.isH2c } : []
  })
}

/** Returns a line for each service with a task that has not passed; "" if there is none. */
export async function checkDomains(
  modules: NodeModules & { readonly store: Store },
  services: readonly CheckedService[],
  signal: AbortSignal,
): Promise<string> {
  const { clock, store } = modules
  const failureOf = async (task: Task, check: DomainCheckJson): Promise<string> => {
    const path = `/shoal/node/containers/${taskName(task)}/check`
    const request = { nodeId: task.nodeId, path, body: check, timeoutMs: NODE_TIMEOUT_MS, signal }
    const { Failure } = await askNode<{ Failure: string }>(modules, request).catch((caught: Error) => {
      signal.throwIfAborted()
      return { Failure: `${NODE_FAILURE}: ${caught.message}` }
    })
    return Failure && `its check of ${check.Host}${check.Path} has failed: ${Failure}`
  }
  const checkOnce = async ({ name, spec }: CheckedService): Promise<string> => {
    const view = store.view()
    const service = view.byName('service', name)
    const checks = checksOf(spec)
    if (!service || checks.length === 0 || isStopped(service)) return ''
    const tasks = view.tasksOfService(service.id).filter(isRunning)
    if (tasks.length === 0) return 'it has no running task for its check'
    const failures = await Promise.all(tasks.flatMap((task) => checks.map((check) => failureOf(task, check))))
    return failures.find(Boolean) ?? ''
  }
  const deadlineMs = clock.monotonic() + FAILING_MAX_MS
  const lines = await Promise.all(
    services.map(async (service) => {
      for (; ; await clock.sleep(RETRY_MS, signal)) {
        const failure = await checkOnce(service)
        if (!failure || clock.monotonic() > deadlineMs) return failure && `service ${service.name}: ${failure}`
      }
    }),
  )
  return lines.filter(Boolean).join('\n')
}
