// Translates `shoal protect --close-port` and `--local-port` into overrides of `ports`. Pure.

import { someOf } from '../../common/list-of.js'
import { parseRoute } from '../../common/rules/domain-route.js'
import { isLoopback, portName } from '../../common/rules/open-ports.js'
import type { Port, Project, Service } from '../../compose/index.js'
import { checkFlag } from '../deploy/check-flag.js'
import { containerPorts } from '../deploy/domain-flags.js'
import { SHOAL_FILE } from '../deploy/load.js'
import type { ProtectFlags } from './changes.js'
import { allServices, requireService } from './services.js'
import type { LabelEdit } from './shoal-file.js'
import type { Protection } from './summary.js'

const GATEWAY_PORTS = ['80', '443']
const LOCAL_ADDRESS = '127.0.0.1'
const LISTED_MAX = 20

/** The edits of the file, the lines of the summary, and the project with the ports that remain. */
export interface PortChanges {
  readonly edits: readonly LabelEdit[]
  readonly lines: readonly string[]
  readonly project: Project
}

/**
 * Returns the changes that `--close-port` and `--local-port` ask for. `loadOriginal` reads the project without
 * compose.shoal.yaml, to tell a port that is closed already from a mistake. @throws Exit for a port that the project
 * does not publish
 */
export function portChanges(
  project: Project,
  flags: Pick<ProtectFlags, 'closePort' | 'localPort'>,
  loadOriginal: () => Project,
): PortChanges {
  const closed = new Set(
    flags.closePort?.flatMap((value) =>
      checkFlag('--close-port', value, () => {
        const found = selectPorts(project, value)
        if (found.length === 0 && value !== 'all' && selectPorts(loadOriginal(), value).length === 0)
          throw noSuchPort(project)
        return found
      }),
    ),
  )
  const local = new Set(
    flags.localPort?.flatMap((value) =>
      checkFlag('--local-port', value, () => {
        const found = selectPorts(project, value)
        if (found.length === 0 && value !== 'all') throw noSuchPort(project)
        return found
      }),
    ),
  )
  const edits: LabelEdit[] = []
  const lines: string[] = []
  const services = { ...project.services }
  for (const [name, service] of Object.entries(allServices(project))) {
    const { ports = [] } = service
    // A port that both flags name stays, so `--close-port all --local-port 5432` keeps 5432 on loopback.
    const removed = ports.filter((port) => closed.has(port) && !local.has(port))
    const moved = ports.filter((port) => local.has(port) && !isLoopback(port.host_ip))
    if (removed.length + moved.length === 0) continue
    const kept = ports
      .filter((port) => !removed.includes(port))
      .map((port) => (moved.includes(port) ? { ...port, host_ip: LOCAL_ADDRESS } : port))
    const path = ['services', name]
    edits.push({ path, label: 'ports', value: { override: [...new Set(kept.map(portValue))] } })
    // `--domain` takes its default port from `ports` and `expose`.
    const known = containerPorts({ ...service, ports: kept })
    const exposed = containerPorts(service).filter((port) => !known.includes(port))
    if (exposed.length > 0) edits.push({ path, label: 'expose', value: exposed.map(String) })
    if (name in services) services[name] = { ...service, ports: kept }
    const list = (some: readonly Port[]): string => someOf(some.map(nameOf), LISTED_MAX)
    if (removed.length > 0) lines.push(`Ports:    ${name} no longer publishes ${list(removed)}`)
    if (moved.length > 0) lines.push(`Ports:    ${name} publishes ${list(moved)} only on ${LOCAL_ADDRESS} of its node`)
  }
  return { edits, lines, project: { ...project, services } }
}

const nameOf = ({ published = '', target, protocol = 'tcp' }: Port): string =>
  portName({ published: published === '0' ? '' : published, target: Number(target), protocol })

/** Returns the ports that a flag's value names: "all", SERVICE, PORT or SERVICE=PORT. */
function selectPorts(project: Project, value: string): Port[] {
  const all = Object.values(allServices(project))
  const portsOf = (services: readonly Service[]): Port[] => services.flatMap(({ ports = [] }) => ports)
  if (value === 'all') return portsOf(all)
  if (value === 'none' && !allServices(project).none)
    throw new Error(`to publish a service's ports again, remove its \`ports\` from ${SHOAL_FILE}`)
  const [, name, port] = /^(?:(.+)=)?(\d+(?:-\d+)?(?:\/\w+)?)$/.exec(value) ?? []
  if (port === undefined) {
    if (/[=:,]/.test(value)) throw new Error('give one published port as PORT or SERVICE=PORT, a service, or "all"')
    return portsOf([requireService(project, value)])
  }
  const wanted = port.toLowerCase().replace(/\/tcp$/, '')
  return portsOf(name ? [requireService(project, name)] : all).filter((other) => nameOf(other) === wanted)
}

function noSuchPort(project: Project): Error {
  const all = Object.entries(allServices(project)).flatMap(([name, { ports = [] }]) =>
    ports.map((port) => `${name}=${nameOf(port)}`),
  )
  return new Error(`no such published port: the project has ${someOf(all, LISTED_MAX) || 'none'}`)
}

/** Formats a port for a Compose file, in the short syntax if that can express it. */
function portValue(port: Port): string | Port {
  const { published = '', target, host_ip = '', protocol = 'tcp', mode = 'ingress', name, app_protocol } = port
  if (mode !== 'ingress' || name || app_protocol) return port
  const address = host_ip.includes(':') ? `[${host_ip}]` : host_ip
  const host = address ? `${address}:${published}:` : published === '' ? '' : `${published}:`
  return `${host}${target}${protocol === 'tcp' ? '' : `/${protocol}`}`
}

/** Warns of published ports that conflict with the project's domains, or bypass them. */
export function portWarnings(project: Project, routes: Protection['routes']): string[] {
  if ([...routes.values()].flat().length === 0) return []
  return Object.entries(project.services).flatMap(([name, service]) => {
    const routed = (routes.get(name) ?? []).map((route) => parseRoute(route).port)
    return (service.ports ?? []).flatMap((port) => {
      const { published = '', target, protocol = 'tcp', host_ip } = port
      if (protocol !== 'tcp') return []
      const remedy = `to close it, run "shoal protect --close-port ${name}=${nameOf(port)}"`
      if (GATEWAY_PORTS.includes(published))
        return `${name} publishes port ${published}, which the gateway needs: ${remedy}`
      if (routed.includes(Number(published)) && !containerPorts(service).includes(Number(published)))
        return `${published} is a published port of ${name}, but a domain needs the container's: use ${target}`
      return routed.includes(Number(target)) && !isLoopback(host_ip)
        ? `${name} is also reachable without HTTPS, on ${published ? `port ${published}` : 'a random port'}: ${remedy}`
        : []
    })
  })
}
