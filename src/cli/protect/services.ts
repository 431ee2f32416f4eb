// Finds the services that the flags of `shoal protect` name. Pure.
import type { Project, Service } from '../../compose/index.js'

/** Returns the project's services, with those of inactive profiles. */
export const allServices = (project: Project): Project['services'] => ({ ...project.disabled, ...project.services })

/** Returns the project's service with this name. @throws Error that lists the project's services, if there is none */
export function requireService(project: Project, name: string): Service {
  const services = allServices(project)
  if (Object.hasOwn(services, name)) return services[name]!
  throw new Error(`no such service: the project has ${Object.keys(services).sort().join(', ')}`)
}
