import { conflict } from '../common/index.js'
import type { ContainerView } from '../engine/index.js'

const LABEL = 'com.docker.swarm'

/** Whether this node's agent has made the container for a task of a service. */
export const isTaskContainer = ({ config }: Pick<ContainerView, 'config'>): boolean =>
  `${LABEL}.task.id` in (config.Labels ?? {})

/** Whether the container's task has not started yet, as during a restart delay. */
export const isWaitingTask = (container: Pick<ContainerView, 'config' | 'state'>): boolean =>
  isTaskContainer(container) && container.state.status === 'created' && !container.state.error

/** Whether the container's task has exited or has failed to start. It never runs again. */
export const isEndedTask = (container: Pick<ContainerView, 'config' | 'state'>): boolean =>
  isTaskContainer(container) &&
  (container.state.status === 'exited' || (container.state.status === 'created' && !isWaitingTask(container)))

/**
 * Refuses to start a task's container. A task runs only once: when its container stops, the managers replace the task,
 * and this container must not run beside the new one. @throws conflict
 */
export function refuseTaskContainer(container: Pick<ContainerView, 'config' | 'name'>): void {
  if (!isTaskContainer(container)) return
  const service = container.config.Labels?.[`${LABEL}.service.name`] ?? ''
  throw conflict(
    'taskContainer',
    `container ${container.name} is a task of service ${service}, and only its swarm starts it: to recreate its tasks, use docker service update --force ${service}`,
    { service },
  )
}
