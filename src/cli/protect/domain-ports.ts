// Finds the ports of the services that get a domain, and warns of a domain that leads to another one.
import { labelEntries } from '../../common/rules/domain-labels.js'
import { routePort } from '../../common/rules/domain-route.js'
import type { Project, Service } from '../../compose/index.js'
import { mapServices, swarmServiceName } from '../../compose/translate/index.js'
import type { Api } from '../api.js'
import type { DeployedStack } from '../deploy/deployed-stack.js'
import { containerPorts, httpPorts } from '../deploy/domain-flags.js'
import { ifRefused } from '../deploy/project-builds.js'
import { stackPath } from '../stack/history.js'
import { dockerfilePorts } from './dockerfile-ports.js'
import { allServices } from './services.js'
import type { Protection } from './summary.js'

/** Returns the routes that the values of `--domain` give a service, as they were typed. */
const givenRoutes = (flags: readonly string[], name: string): string[] =>
  flags
    .flatMap((flag) => (flag.startsWith(`${name}=`) ? labelEntries(flag.slice(name.length + 1)) : []))
    .filter((route) => route.toLowerCase() !== 'none')

/** Returns the project with the ports that images or their Dockerfiles declare in `expose`, where the files leave the port of a `--domain` in doubt. */
export async function withImagePorts(
  api: Api,
  { project, stack }: { readonly project: Project; readonly stack: DeployedStack },
  flags: readonly string[] = [],
): Promise<Project> {
  const exposed = new Map<string, readonly string[]>()
  for (const [name, service] of Object.entries(project.services)) {
    const routes = givenRoutes(flags, name)
    const lacksPort = routes.some((route) => !route.includes(':')) && httpPorts(service).length === 0
    const hasOtherPort = routes.some(
      (route) => route.includes(':') && !containerPorts(service).includes(routePort(route)),
    )
    if (!lacksPort && !hasOtherPort) continue
    const deployed = stack.services.find(({ Spec }) => Spec.Name === swarmServiceName(project, name))
    // An image that has yet to be built is in no registry.
    const reference = deployed?.Spec.TaskTemplate.ContainerSpec.Image ?? (lacksPort && !service.build && service.image)
    if (!reference) {
      exposed.set(name, service.build ? dockerfilePorts(service.build) : [])
      continue
    }
    const image = await api
      .get<{ ExposedPorts?: string[] }>(`${stackPath(project.name)}/image/volumes`, { reference })
      .catch(ifRefused(null))
    exposed.set(name, image?.ExposedPorts ?? [])
  }
  return mapServices(project, (service, name) => ({
    ...service,
    expose: [...(service.expose ?? []), ...(exposed.get(name) ?? [])],
  }))
}

/** Returns a warning for each port of a domain that its service does not seem to have. `project` is that of `withImagePorts`. */
export function domainPortWarnings(
  project: Project,
  routes: Protection['routes'],
  flags: readonly string[] = [],
): string[] {
  return Object.entries(allServices(project)).flatMap(([name, service]) => {
    const given = givenRoutes(flags, name)
    const known = containerPorts(service)
    if (known.length === 0 && given.some((route) => !route.includes(':')))
      return `neither the Compose file nor the ${service.build ? 'Dockerfile' : 'image'} of ${name} names a port, so its domain leads to 80: for another, add :PORT to --domain`
    const unknown = new Set((routes.get(name) ?? []).map(routePort).filter((port) => !known.includes(port)))
    return [...unknown].flatMap((port) => {
      const published = service.ports?.find((p) => Number(p.published) === port && (p.protocol ?? 'tcp') === 'tcp')
      if (published)
        return `${port} is a published port of ${name}, but a domain needs the container's: use ${published.target}`
      return given.length > 0 && known.length > 0 ? otherPortWarning(name, service, port) : []
    })
  })
}

function otherPortWarning(name: string, service: Service, port: number): string {
  const likely = httpPorts(service).length > 0 ? httpPorts(service) : containerPorts(service)
  return `${name} does not seem to have port ${port}, so its domain may lead nowhere: unless it listens there, use ${likely.join(' or ')}`
}
