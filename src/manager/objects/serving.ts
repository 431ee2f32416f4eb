// Whether a task serves the domains of its service. Pure.
import type { Service, Task } from '#proto'
import { closedPort, domainPorts } from '../../common/rules/listening.js'
import { isDirty } from './outdated-task.js'
import { isReady } from './task-health.js'

/** The first port of the service's domains that the task has not opened. */
export function closedDomainPort(task: Task, service: Service): number | undefined {
  if (!task.status?.listening) return undefined
  const port = closedPort(task, domainPorts(service.spec?.annotations, service.spec?.task))
  // A task that an update has yet to replace keeps its earlier ports.
  return port !== undefined && isDirty(task, service, null) ? closedPort(task) : port
}

/** Whether the task is ready, and the gateways can connect to it. */
export const serves = (task: Task, service: Service): boolean =>
  isReady(task) && closedDomainPort(task, service) === undefined
