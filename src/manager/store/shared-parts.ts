import { NetworkAttachment, Task, TaskStatus } from '#proto'
import { equal } from '../objects/equal.js'
import type { ReadView } from '../objects/store-contract.js'

/**
 * The task, with each large part replaced by an equal one that is in memory already. A decoded task has its own copy
 * of its service's specification and of its networks, which would be most of its size.
 *
 * @param similar an earlier version of the task, or else the task that was decoded before it
 */
export function withSharedParts(task: Task, similar: Task | null, view: Pick<ReadView, 'get'>): Task {
  const service = view.get('service', task.serviceId)
  const copy = Task.create(task)
  copy.id = shared(task.id, similar?.id)
  copy.serviceId = service?.id ?? task.serviceId
  copy.nodeId = view.get('node', task.nodeId)?.id ?? task.nodeId
  copy.spec = shared(task.spec, similar?.spec, service?.spec?.task)
  copy.specVersion = shared(task.specVersion, similar?.specVersion)
  copy.annotations = shared(task.annotations, similar?.annotations)
  copy.serviceAnnotations = shared(task.serviceAnnotations, similar?.serviceAnnotations, service?.spec?.annotations)
  copy.endpoint = shared(task.endpoint, similar?.endpoint, service?.endpoint)
  copy.logDriver = shared(task.logDriver, similar?.logDriver)
  copy.quotaConstraints = shared(task.quotaConstraints, similar?.quotaConstraints)
  copy.assignedGenericResources = shared(task.assignedGenericResources, similar?.assignedGenericResources)
  copy.volumes = shared(task.volumes, similar?.volumes)
  copy.status = task.status && withSharedStatusParts(task.status, similar?.status ?? null)
  const networks = task.networks.map((attachment, i) => {
    const { network } = attachment
    const present = network && view.get('network', network.id)
    return NetworkAttachment.create({ ...attachment, network: shared(network, similar?.networks[i]?.network, present) })
  })
  copy.networks = shared(networks, similar?.networks)
  return copy
}

/** The same for a status. */
export function withSharedStatusParts(status: TaskStatus, similar: TaskStatus | null): TaskStatus {
  const copy = TaskStatus.create(status)
  copy.message = shared(status.message, similar?.message)
  copy.err = shared(status.err, similar?.err)
  copy.container = shared(status.container, similar?.container)
  copy.ports = shared(status.ports, similar?.ports)
  copy.appliedBy = shared(status.appliedBy, similar?.appliedBy)
  return copy
}

function shared<T>(part: T, first: T | undefined, second?: T): T {
  if (first !== undefined && equal(part, first)) return first
  return second !== undefined && equal(part, second) ? second : part
}
