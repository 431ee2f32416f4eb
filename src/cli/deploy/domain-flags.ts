// Translates the flag `--domain` of `shoal protect` and `shoal deploy` into routes. Pure.
import { DOMAIN_LABEL, labelEntries } from '../../common/rules/domain-labels.js'
import { parseRoute } from '../../common/rules/domain-route.js'
import { purposeOfPort } from '../../common/rules/port-purposes.js'
import type { Project, Service } from '../../compose/index.js'
import { Exit } from '../command.js'
import { checkFlag } from './check-flag.js'

const HTTP_PORT = 80

const isNone = (text: string): boolean => text.trim().toLowerCase() === 'none'

/** The routes that a service has in the project's files. */
export const routesOf = (service: Service): string[] =>
  labelEntries(service.deploy?.labels?.[DOMAIN_LABEL] ?? service.labels?.[DOMAIN_LABEL] ?? '')

/** Returns the routes of each service that has or had any. The flags for a service replace its routes. */
export function changedRoutes(project: Project, flags: readonly string[]): Map<string, string[]> {
  const services = new Map(Object.entries({ ...project.disabled, ...project.services }))
  const given = new Map<string, string[]>()
  for (const flag of flags)
    checkFlag('--domain', flag, () => {
      const [name = '', text = ''] = flag.split(/=(.*)/s)
      if (labelEntries(text).length === 0)
        throw new Error('give SERVICE=NAME[:PORT], such as web=shop.example.com:3000')
      const service = services.get(name)
      if (!service) throw new Error(`no such service: the project has ${[...services.keys()].sort().join(', ')}`)
      const routes = isNone(text) ? [] : labelEntries(text).map((entry) => normalRoute(entry, service))
      given.set(name, [...new Set([...(given.get(name) ?? []), ...routes])])
    })
  const current = [...services].map(([name, service]) => [name, routesOf(service)] as const)
  const all = new Map([...current.filter(([, routes]) => routes.length > 0), ...given])
  requireUniqueRoutes([...all].filter(([name]) => given.has(name) || name in project.services))
  return all
}

function requireUniqueRoutes(services: readonly (readonly [string, readonly string[]])[]): void {
  const owners = new Map<string, string>()
  for (const [service, routes] of services)
    for (const address of routes.map((route) => route.replace(/:\d+$/, ''))) {
      const owner = owners.get(address)
      if (owner === service) throw new Exit(1, `${address} is given twice for ${service}: choose one port`)
      if (owner)
        throw new Exit(
          1,
          `${address} cannot go to both ${owner} and ${service}: add a path to one, or use --domain ${owner}=none`,
        )
      owners.set(address, service)
    }
}

/** The TCP ports on which the file says that a service listens. */
export function containerPorts({ ports = [], expose = [] }: Service): number[] {
  const published = ports.filter(({ protocol = 'tcp' }) => protocol === 'tcp').map(({ target }) => Number(target))
  const exposed = expose.map((entry) => Number(String(entry).replace(/\/tcp$/, '')))
  return [...new Set([...published, ...exposed])].filter(Boolean)
}

/** The ports of a service that may serve HTTP: those of no other known protocol, or 80 if it is among them. */
export function httpPorts(service: Service): number[] {
  const ports = containerPorts(service).filter((port) => purposeOfPort(port) === '')
  return ports.includes(HTTP_PORT) ? [HTTP_PORT] : ports
}

/** Returns a route with its port, which by default is the service's only one for HTTP, or else its only one. */
function normalRoute(text: string, service: Service): string {
  const { name, path, port } = parseRoute(text)
  const ports = httpPorts(service).length > 0 ? httpPorts(service) : containerPorts(service)
  if (text.includes(':') || ports.length === 0) return `${name}${path}:${port}`
  if (ports.length > 1)
    throw new Error(`the service has the ports ${ports.join(', ')}: add the one for HTTP, as in ${text}:${ports[0]}`)
  return `${name}${path}:${ports[0]}`
}
