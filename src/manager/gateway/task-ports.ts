import type { DomainRoute } from '#proto'
import { isTerminal } from '../objects/index.js'
import { isDirty } from '../orchestrator/index.js'
import type { ReadView } from '../store/index.js'
import { serviceIdOf } from './routing-table.js'

/**
 * The route, with the previous port for the tasks that an update is about to replace: they do not listen on the new one.
 * A change of the label alone applies to all tasks at once. `stored`: the domain's routes so far. Pure.
 *
 * A task's own copy of the labels cannot tell its port, since it is older than such a change.
 */
export function withTaskPorts(view: ReadView, route: DomainRoute, stored: readonly DomainRoute[]): DomainRoute {
  const old = stored.find((r) => r.path === route.path && serviceIdOf(r) === serviceIdOf(route))
  const service = view.get('service', serviceIdOf(route))
  if (!old || !service || (old.port === route.port && Object.keys(old.taskPorts).length === 0)) return route
  const taskPorts: Record<string, number> = {}
  for (const task of view.tasksOfService(service.id)) {
    const port = old.taskPorts[task.id] ?? old.port
    if (port !== route.port && !isTerminal(task) && isDirty(task, service, view.get('node', task.nodeId)))
      taskPorts[task.id] = port
  }
  return { ...route, taskPorts }
}
