// The checks of services, in both the operations soak and the simulation. Pure.
import type { Deployed, ServiceState } from './driver.js'

/** Whether it needs a command: its release does not work, or its update has stopped. */
export const needsRepair = ({ isBad, isPaused }: Pick<ServiceState, 'isBad' | 'isPaused'>): boolean => isBad || isPaused

const outdatedTasks = ({ name, tasks }: ServiceState, release: string): string[] =>
  tasks.filter((task) => task.release !== release).map((task) => `${name} runs ${task.release}, not ${release}`)

/** How the services differ from a successful deploy. A fault may have stopped tasks. */
export function releaseDifferences({ wanted, services }: Deployed): string[] {
  return Object.entries(wanted).flatMap(([name, release]) => {
    const service = services.find((s) => s.name === name)
    if (!service) return `${name} is missing`
    if (service.release !== release) return `${name} has the release ${service.release}, not ${release}`
    return service.isBad ? `${release} of ${name} does not work` : outdatedTasks(service, release)
  })
}

/** How the containers that really run differ from the service, once the cluster has had time to recover. */
export function containerDifferences(
  service: ServiceState,
  containers: readonly { readonly taskId: string; readonly host: string }[],
): string[] {
  const { name, release, replicas, tasks } = service
  if (needsRepair(service)) return []
  return [
    ...(containers.length === replicas ? [] : [`${name} has ${containers.length} containers, not ${replicas}`]),
    ...outdatedTasks(service, release),
    ...containers
      .filter(({ taskId }) => !tasks.some(({ id }) => id === taskId))
      .map(({ host }) => `a container of ${name} on ${host} has no running task`),
    ...(tasks.length > containers.length ? [`${name} has running tasks without a container`] : []),
  ]
}
