import type { Task } from '#proto'
import { equal } from '../objects/equal.js'
import type { ReadView } from './contract.js'

/**
 * The task, with each large part replaced by an equal one that is in memory already. A decoded task has its own copy
 * of its service's specification and of its networks, which would be most of its size.
 *
 * @param similar an earlier version of the task, or else the task that was decoded before it
 */
export function withSharedParts(task: Task, similar: Task | null, view: Pick<ReadView, 'get'>): Task {
  const service = view.get('service', task.serviceId)
  return {
    ...task,
    serviceId: service?.id ?? task.serviceId,
    spec: shared(task.spec, similar?.spec, service?.spec?.task),
    specVersion: shared(task.specVersion, similar?.specVersion),
    annotations: shared(task.annotations, similar?.annotations),
    serviceAnnotations: shared(task.serviceAnnotations, similar?.serviceAnnotations, service?.spec?.annotations),
    endpoint: shared(task.endpoint, similar?.endpoint, service?.endpoint),
    logDriver: shared(task.logDriver, similar?.logDriver),
    networks: task.networks.map((attachment, i) => {
      const { network } = attachment
      const present = network && view.get('network', network.id)
      return { ...attachment, network: shared(network, similar?.networks[i]?.network, present) }
    }),
  }
}

function shared<T>(part: T, first: T | undefined, second?: T): T {
  if (first !== undefined && equal(part, first)) return first
  return second !== undefined && equal(part, second) ? second : part
}
