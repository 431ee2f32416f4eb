// Which services of a project have exited, and which a scheduled update may change. Pure.
import type { ProjectManifest, Service, ServiceSpec } from '#proto'
import { activeServices } from '../../../common/rules/active-services.js'
import { completedSlots, isTerminal, runsOnce } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'
import { nameOf, servicesOf } from './steps.js'

/** Returns the stack's services, without those that have exited and were not active in the last deploy. A change would run them. */
export function managedServices(view: ReadView, stack: string, manifest: ProjectManifest | null): Service[] {
  // The manifest of a very large project lists no services.
  if (!manifest?.services.length) return servicesOf(view, stack)
  const active = activeServices(
    manifest.services.map(({ service, profiles, dependsOn }) => ({
      name: service,
      profiles,
      requires: dependsOn.flatMap((dependency) => (dependency.isOptional ? [] : dependency.service)),
    })),
    manifest.profiles,
  )
  return servicesOf(view, stack).filter((service) => active.has(nameOf(service.spec)) || !hasExited(view, service))
}

/** Whether a service may exit by itself, and has no task that runs or is about to. */
export const hasExited = (view: ReadView, { id, spec }: Service): boolean =>
  (runsOnce(spec!) || Boolean(spec!.task?.container?.host?.compose?.mayComplete)) &&
  view.tasksOfService(id).every(isTerminal)

/** Whether a service that is no job has exited with 0, as a migration with `restart: on-failure` does. */
export const hasCompleted = (view: ReadView, service: Service): boolean =>
  completedSlots(view, service) > 0 && hasExited(view, service)

/** Whether a service has completed in the running release, and may do so again with this specification. */
export function isExpectedToComplete(view: ReadView, spec: ServiceSpec): boolean {
  const service = view.byName('service', nameOf(spec))
  return Boolean(spec.task?.container?.host?.compose?.mayComplete && service && hasCompleted(view, service))
}
