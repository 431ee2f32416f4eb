import { conflict, isKind, ShoalError } from '../common/index.js'
import type { ContainerView, Engine } from '../engine/index.js'

const LABEL = 'com.docker.swarm'
const REMOVAL_TIMEOUT_MS = 30_000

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

/** Removes the container of an ended task. If the agent is removing it already, this waits for that. */
export async function removeEndedTask(containers: Engine['containers'], id: string): Promise<void> {
  try {
    await containers.remove(id, { force: false, volumes: true, link: false }).catch((caught: unknown) => {
      if (ShoalError.from(caught).code !== 'removing') throw caught
      return containers.wait(id, 'removed', AbortSignal.timeout(REMOVAL_TIMEOUT_MS))
    })
  } catch (caught) {
    if (!isKind(caught, 'notFound')) throw caught
  }
}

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
