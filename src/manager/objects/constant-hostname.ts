// The constant host name of a project's service with one replica (docs/reference/projects.md, "What a restart keeps"). Pure.
import { hash } from 'node:crypto'
import type { Service, ServiceSpec, Task, TaskSpec } from '#proto'
import { isGeneratedHostname } from '../../common/rules/generated-hostname.js'
import { isOfProject } from '../../common/rules/listening.js'
import { COPY_OF_LABEL } from '../../common/rules/sealed-copy.js'
import { maxReplicas } from './replicas.js'
import type { ReadView } from './store-contract.js'
import { byCreation, networksOf } from './task.js'
import { isRunning } from './task-health.js'

type View = Pick<ReadView, 'list' | 'cluster' | 'tasksOfService'>

/** Whether the service has at most one task, which the engine would name after its container. */
function hasGeneratedHostname(service: Service): boolean {
  const container = service.spec?.task?.container
  if (container?.hostname !== '' || !service.spec?.mode?.replicated) return false
  const compose = container.host?.compose
  if (compose?.networkService || compose?.utsMode === 'host' || usesHostNetwork(service.spec)) return false
  return maxReplicas(service) <= 1
}

const usesHostNetwork = (spec: ServiceSpec): boolean => networksOf(spec).some(({ target }) => target === 'host')

/**
 * Returns the host name for a new task of the service, or "" if the specification or the engine decides. A service that
 * has none stored, such as one from before an upgrade, keeps that of its last task.
 */
export function constantHostname(view: View, service: Service): string {
  if (!isOfProject(service.spec?.task) || !hasGeneratedHostname(service)) return ''
  if (service.hostname !== '') return service.hostname
  return presentHostname(view.tasksOfService(service.id)) ?? derivedHostname(service.spec?.annotations?.name ?? '')
}

/** Returns the generated host name of the running task, or else of the last one that had a container. */
function presentHostname(tasks: readonly Task[]): string | undefined {
  return tasks
    .toSorted((a, b) => Number(isRunning(b)) - Number(isRunning(a)) || byCreation(b, a))
    .map(({ spec, status }) => spec?.container?.hostname || (status?.container?.containerId.slice(0, 12) ?? ''))
    .find(isGeneratedHostname)
}

/** Derives a host name from the service's name, so that it is the same after `stack rm` and in another swarm. */
export const derivedHostname = (serviceName: string): string => hash('sha256', serviceName).slice(0, 12)

/**
 * Returns a task's specification with a constant host name, or for "" without one. A container with the host name of a copy's
 * source gets a label, by which its engine tells the two apart.
 */
export function withHostname(spec: TaskSpec, hostname: string, { hostnameSource }: Service): TaskSpec {
  if (!spec.container) return spec
  if (hostnameSource === '') return { ...spec, container: { ...spec.container, hostname } }
  const { [COPY_OF_LABEL]: _, ...others } = spec.container.labels
  const labels = hostname === '' ? others : { ...others, [COPY_OF_LABEL]: hostnameSource }
  return { ...spec, container: { ...spec.container, hostname, labels } }
}

/** Returns a task's specification without the constant host name, for a comparison with `wanted`. */
export function withoutConstantHostname(spec: TaskSpec, wanted: TaskSpec | null, service: Service): TaskSpec {
  const hostname = spec.container?.hostname ?? ''
  if (wanted?.container?.hostname !== '' || !isOfProject(spec) || !isGeneratedHostname(hostname)) return spec
  return service.hostname === '' || service.hostname === hostname ? withHostname(spec, '', service) : spec
}
