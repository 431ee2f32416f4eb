// Translates `shoal protect --close-port`, `--local-port` and `--open-port` into overrides of `ports` and keys of x-shoal. Pure.

import { someOf } from '../../common/list-of.js'
import { DOMAIN_LABEL } from '../../common/rules/domain-labels.js'
import { routePort } from '../../common/rules/domain-route.js'
import { exposedStore, isLoopback, LOCAL_ADDRESS, portName } from '../../common/rules/open-ports.js'
import { purposeOfPort } from '../../common/rules/port-purposes.js'
import { CLOSE_PORTS_KEY, isNamedOpen, OPEN_PORTS_KEY, type PortSettings } from '../../common/rules/port-settings.js'
import type { Port, Project, Service } from '../../compose/index.js'
import { mapServices, publishedPort } from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import { checkFlag } from '../deploy/check-flag.js'
import { containerPorts } from '../deploy/domain-flags.js'
import { EXTENSION } from '../deploy/path-settings.js'
import { gatewayPortsOf, projectPortSettings, restrictedPortLines, withPortDefaults } from '../deploy/port-defaults.js'
import type { ProtectFlags } from './changes.js'
import { allServices, requireService } from './services.js'
import type { LabelEdit } from './shoal-file.js'
import type { Protection } from './summary.js'

const LISTED_MAX = 20

type PortFlags = Pick<ProtectFlags, 'closePort' | 'localPort' | 'openPort'>

export interface PortChanges {
  /** The edits of the services. */
  readonly edits: readonly LabelEdit[]
  /** The edits of x-shoal. */
  readonly settingEdits: readonly LabelEdit[]
  /** The lines of the summary. */
  readonly lines: readonly string[]
  /** The project with these edits. */
  readonly project: Project
  /** The open ports that only the value "all" has closed, by service. */
  readonly closedByAll: ReadonlyMap<string, readonly Port[]>
}

/**
 * Returns the changes that the flags ask for. `loadOriginal` reads the project without compose.shoal.yaml, which has the
 * ports that are closed already. @throws Exit for a port that the project does not publish
 */
export function portChanges(declared: Project, flags: PortFlags, loadOriginal: () => Project): PortChanges {
  const project = flags.openPort || flags.localPort ? withReopenedPorts(declared, flags, loadOriginal()) : declared
  const select = (flag: string, values: readonly string[] = [], isClosed = (_: string): boolean => false): Port[] =>
    values.flatMap((value) =>
      checkFlag(flag, value, () => {
        const found = selectPorts(project, value)
        if (found.length === 0 && value !== 'all' && !isClosed(value)) throw noSuchPort(project)
        return found
      }),
    )
  const closed = select('--close-port', flags.closePort, (value) => selectPorts(loadOriginal(), value).length > 0)
  const local = select('--local-port', flags.localPort)
  const opened = select('--open-port', flags.openPort).filter((port) => !isLoopback(port.host_ip))
  checkOpenedPorts(project, flags)

  const before = projectPortSettings(project)
  const edits: LabelEdit[] = []
  const lines: string[] = []
  const named = (flags.closePort ?? []).flatMap((value) => (value === 'all' ? [] : selectPorts(project, value)))
  const closedByAll = new Map<string, Port[]>()
  const services = { ...project.services }
  let open = before.open
  for (const [name, service] of Object.entries(allServices(project))) {
    const { ports = [] } = service
    // A port stays if another flag names it too, so `--close-port all --local-port 5432` keeps 5432 on loopback.
    const removed = ports.filter((port) => closed.includes(port) && !local.includes(port) && !opened.includes(port))
    const moved = ports.filter((port) => local.includes(port) && !opened.includes(port) && !isLoopback(port.host_ip))
    const added = ports.filter((port) => opened.includes(port) && !isNamedOpen(open, name, publishedPort(port)))
    const isRestricted = (entry: string): boolean =>
      [...removed, ...moved].some((port) => isNamedOpen([entry], name, publishedPort(port)))
    open = [...new Set([...open.filter((e) => !isRestricted(e)), ...added.map((port) => `${name}=${nameOf(port)}`)])]
    const list = (some: readonly Port[]): string => someOf(some.map(describedPort), LISTED_MAX)
    closedByAll.set(
      name,
      removed.filter((port) => !named.includes(port) && !isLoopback(port.host_ip)),
    )
    if (removed.length > 0) lines.push(`Ports:    ${name} no longer publishes ${list(removed)}`)
    if (moved.length > 0) lines.push(`Ports:    ${name} publishes ${list(moved)} only on ${LOCAL_ADDRESS} of its node`)
    if (removed.length + moved.length === 0 && service === allServices(declared)[name]) continue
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
  }
  const closesAll = !flags.openPort?.includes('all') && (before.closesAll || Boolean(flags.closePort?.includes('all')))
  if (open.length > 0) lines.push(`Ports:    other machines may reach ${someOf(open, LISTED_MAX)}`)
  if (closesAll) lines.push('Ports:    those that are added later stay closed, until --open-port names them')
  const settings = { [OPEN_PORTS_KEY]: [...open], [CLOSE_PORTS_KEY]: closesAll ? 'all' : 'none' }
  const extensions = {
    ...project.extensions,
    [EXTENSION]: { ...(project.extensions[EXTENSION] as object), ...settings },
  }
  const settingEdits = editsOfSettings(before, { open, closesAll })
  return { edits, settingEdits, lines, closedByAll, project: { ...project, services, extensions } }
}

/** Returns the project with the ports that `--open-port` names, and the closed ones that `--local-port` names, as they are without compose.shoal.yaml. */
function withReopenedPorts(project: Project, flags: PortFlags, original: Project): Project {
  // The original lacks the services that only compose.shoal.yaml has.
  const source = { ...original, services: { ...project.services, ...allServices(original) }, disabled: {} }
  const select = (flag: string, values: readonly string[] = []): Port[] =>
    values.flatMap((value) => checkFlag(flag, value, () => selectPorts(source, value)))
  const [opened, local] = [select('--open-port', flags.openPort), select('--local-port', flags.localPort)]
  const reopen = (services: Project['services']): Project['services'] =>
    mapServices({ ...project, services }, (service, name) => {
      const { ports = [] } = service
      const isOpen = (port: Port): boolean => ports.some((p) => nameOf(p) === nameOf(port) && !isLoopback(p.host_ip))
      const missing = (source.services[name]?.ports ?? []).filter(
        (port) =>
          (opened.includes(port) && !isLoopback(port.host_ip) && !isOpen(port)) ||
          (local.includes(port) && !ports.map(nameOf).includes(nameOf(port))),
      )
      const others = ports.filter((port) => !missing.map(nameOf).includes(nameOf(port)))
      return missing.length > 0 ? { ...service, ports: [...others, ...missing] } : service
    }).services
  return { ...project, services: reopen(project.services), disabled: reopen(project.disabled) }
}

/** Refuses a value of `--open-port` that opens nothing, or that another flag has too. */
function checkOpenedPorts(project: Project, { openPort = [], closePort = [], localPort = [] }: PortFlags): void {
  for (const value of openPort) {
    if ([...closePort, ...localPort].includes(value))
      throw new Exit(1, `--open-port ${value} contradicts another flag with that value: leave out one of them`)
    checkFlag('--open-port', value, () => {
      if (value !== 'all' && selectPorts(project, value).every((port) => isLoopback(port.host_ip)))
        throw new Error('the Compose file publishes it only on a loopback address: remove that address there')
    })
  }
}

function editsOfSettings(before: PortSettings, { open, closesAll }: PortSettings): LabelEdit[] {
  const path = [EXTENSION]
  const edits: LabelEdit[] = []
  if (open.join() !== before.open.join()) {
    if (before.open.length > 0) edits.push({ path, label: OPEN_PORTS_KEY, value: null })
    if (open.length > 0) edits.push({ path, label: OPEN_PORTS_KEY, value: open })
  }
  if (closesAll !== before.closesAll) edits.push({ path, label: CLOSE_PORTS_KEY, value: closesAll ? 'all' : null })
  return edits
}

const nameOf = (port: Port): string => portName(publishedPort(port))

/** Returns a port's name with its purpose, if that is known: "222 (SSH)". */
function describedPort(port: Port): string {
  const purpose = purposeOfPort(Number(port.target))
  return purpose ? `${nameOf(port)} (${purpose})` : nameOf(port)
}

/** Warns of the ports that `--close-port all` has closed, and that neither a domain replaces nor a data store has. */
export function closedPortWarnings({ project, closedByAll }: PortChanges, routes: Protection['routes']): string[] {
  return [...closedByAll].flatMap(([name, ports]) => {
    const routed = (routes.get(name) ?? []).map(routePort)
    const lost = ports.filter((port) => {
      const published = publishedPort(port)
      const isReplaced = published.protocol === 'tcp' && routed.includes(published.target)
      return !isReplaced && !exposedStore(allServices(project)[name]!.image ?? '', published)
    })
    if (lost.length === 0) return []
    const remedy = `shoal protect --open-port ${name}=${lost.length > 1 ? 'PORT' : nameOf(lost[0]!)}`
    return `--close-port all closes ${someOf(lost.map(describedPort), LISTED_MAX)} of ${name}, which no domain replaces: if clients need that, run "${remedy}"`
  })
}

/** Returns the ports that a flag's value names: "all", SERVICE, PORT or SERVICE=PORT. */
function selectPorts(project: Project, value: string): Port[] {
  const all = Object.values(allServices(project))
  const portsOf = (services: readonly Service[]): Port[] => services.flatMap(({ ports = [] }) => ports)
  if (value === 'all') return portsOf(all)
  if (value === 'none' && !allServices(project).none)
    throw new Error('name the ports: --open-port opens them, and --close-port closes them')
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

/** Returns the summary's lines for the ports that a deploy will restrict, and warnings of those that conflict with domains. */
export function portOutcome(
  declared: Project,
  routes: Protection['routes'],
): { readonly project: Project; readonly lines: string[]; readonly warnings: string[] } {
  const routed = mapServices(declared, (service, name) => {
    const labels = { ...service.deploy?.labels, [DOMAIN_LABEL]: (routes.get(name) ?? []).join() }
    return { ...service, deploy: { ...service.deploy, labels } }
  })
  const { project, restricted } = withPortDefaults(routed, { areDomainsServed: true, deployed: [] })
  const conflicts = ([...routes.values()].flat().length > 0 ? gatewayPortsOf(project) : []).map(
    (entry) => `the gateway needs the published port ${entry}: to close it, run "shoal protect --close-port ${entry}"`,
  )
  return { project, lines: restrictedPortLines(restricted), warnings: conflicts }
}
