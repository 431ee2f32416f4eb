// Restricts the published ports that a project has not named as open (docs/reference/protect.md, "Ports"). Pure.
import type { ShoalError } from '../../common/errors.js'
import { listOf } from '../../common/list-of.js'
import { ALLOW_LABEL, AUTH_LABEL } from '../../common/rules/domain-labels.js'
import { exposedStore, isLoopback, isRouted, LOCAL_ADDRESS, portName } from '../../common/rules/open-ports.js'
import { isNamedOpen, type PortSettings, portSettings } from '../../common/rules/port-settings.js'
import { imageOf, type Port, type Project, type Service } from '../../compose/index.js'
import { hostAddress, type ServiceSpec } from '../../compose/stack/index.js'
import {
  hasReplicas,
  mapServices,
  publishedPort,
  swarmServiceName,
  whyUnpublished,
} from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import type { OverrideOfPort } from './override-ports.js'
import { EXTENSION } from './path-settings.js'

/** What the defaults depend on, beside the project's files. */
export interface PortFacts {
  /** Whether the gateway serves the project's domains once it is deployed. */
  readonly areDomainsServed: boolean
  /** The stack's present services. */
  readonly deployed: readonly ServiceSpec[]
  /** The names of the containers of `compose up` that the deploy takes over. */
  readonly containers?: readonly string[] | undefined
  readonly overrideOf?: OverrideOfPort
  /** A deployer would need a grant for a new port of an override file, also on 127.0.0.1. */
  readonly isDeployer?: boolean
}

/** A port of the files that other machines will not reach. */
export interface RestrictedPort {
  readonly service: string
  readonly port: Port
  /** Why it is restricted, such as "it would expose PostgreSQL". */
  readonly reason: string
  /** Whether it stays on 127.0.0.1. Otherwise it is not published. */
  readonly isLocal: boolean
  /** Whether the user has asked to close it: by `--close-port all`, or by a new domain that replaces it. */
  readonly isRequested: boolean
  /** Whether it is restricted only since an override file adds it. */
  readonly isOfOverride?: boolean
}

/** Reads the project's settings for ports. @throws Exit with the line of a mistake */
export function projectPortSettings(project: Project): PortSettings {
  try {
    return portSettings(project.extensions[EXTENSION])
  } catch (error) {
    const { message, fields } = error as ShoalError
    throw new Exit(1, project.withLocation([EXTENSION, String(fields.key)], message))
  }
}

/** Returns the project with the ports that a deploy publishes, and those that it restricts. */
export function withPortDefaults(
  declared: Project,
  facts: PortFacts,
): { readonly project: Project; readonly restricted: readonly RestrictedPort[] } {
  const settings = projectPortSettings(declared)
  const restricted: RestrictedPort[] = []
  const project = mapServices(declared, (service, name) => {
    if (!service.ports || whyUnpublished(declared, service)) return service
    const ports = service.ports.flatMap((port) => {
      if (isLoopback(port.host_ip) || isNamedOpen(settings.open, name, publishedPort(port))) return port
      const restriction = restrictionOf(declared, { service: name, port }, { ...facts, ...settings })
      if (!restriction) return port
      restricted.push({ service: name, port, ...restriction })
      return restriction.isLocal ? { ...port, host_ip: LOCAL_ADDRESS } : []
    })
    return { ...service, ports }
  })
  return { project, restricted }
}

type ServicePort = Pick<RestrictedPort, 'service' | 'port'>

function restrictionOf(
  project: Project,
  { service: name, port }: ServicePort,
  { areDomainsServed, deployed, containers = [], overrideOf, isDeployer, closesAll }: PortFacts & PortSettings,
): Omit<RestrictedPort, keyof ServicePort> | null {
  if (closesAll) return { reason: 'the project closes all ports', isLocal: false, isRequested: true }
  const service = project.services[name]!
  const labels = { ...service.labels, ...service.deploy?.labels }
  const published = publishedPort(port)
  const spec = deployedSpec(project, name, deployed)
  if (isRouted(labels, published)) {
    const wasRouted = isRouted({ ...(spec?.TaskTemplate.ContainerSpec.Labels as object), ...spec?.Labels }, published)
    // Without a gateway, the port must neither bypass access rules nor open again.
    if (areDomainsServed || labels[ALLOW_LABEL] || labels[AUTH_LABEL] || (wasRouted && !isOpenIn(spec, port)))
      return { reason: 'its domain replaces it', isLocal: false, isRequested: areDomainsServed && !wasRouted }
  }
  const store = exposedStore(imageOf(project, name), published)
  const override = overrideOf?.(name, port)
  const isNew = !spec?.EndpointSpec?.Ports?.some(({ TargetPort }) => TargetPort === Number(port.target))
  const isLocal = fitsLoopback(service, port) && !(isDeployer && override && isNew)
  if (store) return { reason: `it would expose ${store.name}`, isLocal, isRequested: false }
  if (!override || isPublishedIn(spec, port) || hasContainer(project, name, containers)) return null
  return { reason: `only ${override} adds it`, isLocal, isRequested: false, isOfOverride: true }
}

/** Whether the port can move to 127.0.0.1. Only one task on a node can have it there, unlike in the routing mesh. */
function fitsLoopback(service: Service, port: Port): boolean {
  const { update_config: update, rollback_config: rollback } = service.deploy ?? {}
  const hasSeveralTasks = hasReplicas(service) || [update?.order, rollback?.order].includes('start-first')
  return !hasSeveralTasks || !publishedPort(port).published || port.mode === 'host' || hostAddress(port) !== undefined
}

const deployedSpec = (project: Project, name: string, deployed: readonly ServiceSpec[]): ServiceSpec | undefined =>
  deployed.find(({ Name }) => Name === swarmServiceName(project, name))

const isOpenIn = (spec: ServiceSpec | undefined, { target, protocol = 'tcp' }: Port): boolean =>
  (spec?.EndpointSpec?.Ports ?? []).some(
    ({ TargetPort, Protocol = 'tcp', HostIP }) =>
      TargetPort === Number(target) && Protocol === protocol && !isLoopback(HostIP as string | undefined),
  )

/** Whether other machines reach the port under the same number. The swarm chooses the number of a port without one. */
function isPublishedIn(spec: ServiceSpec | undefined, port: Port): boolean {
  const number = Number(port.published)
  const Ports = (spec?.EndpointSpec?.Ports ?? []).filter(({ PublishedPort }) => !number || PublishedPort === number)
  return isOpenIn(spec && { ...spec, EndpointSpec: { Ports } }, port)
}

const hasContainer = (project: Project, service: string, containers: readonly string[]): boolean =>
  containers.some(
    (name) =>
      name === project.services[service]!.container_name ||
      ['-', '_'].some((separator) => name.replace(/\d+$/, '') === [project.name, service, ''].join(separator)),
  )

const entryOf = ({ service, port }: ServicePort): string => `${service}=${portName(publishedPort(port))}`
const subjectOf = ({ service, port }: ServicePort): string => `${portName(publishedPort(port))} of ${service}`
const protectCommand = (flags: readonly string[]): string => `"shoal protect ${[...new Set(flags)].join(' ')}"`
const openCommand = (ports: readonly ServicePort[]): string =>
  protectCommand(ports.map((port) => `--open-port ${entryOf(port)}`))

/** Returns a line for each restricted port, for the plan and for the summary of `shoal protect`. */
export const restrictedPortLines = (restricted: readonly RestrictedPort[]): string[] => [
  ...new Set(
    restricted.map(
      (port) =>
        `Port ${subjectOf(port)} is ${port.isLocal ? `only on ${LOCAL_ADDRESS}` : 'not published'}, since ${port.reason}: to open it, run ${openCommand([port])}`,
    ),
  ),
]

/** Refuses to close a port that is open in the stack, unless the user has asked for that. @throws Exit */
export function checkDeployedPorts(
  project: Project,
  restricted: readonly RestrictedPort[],
  deployed: readonly ServiceSpec[],
): void {
  refuseToClose(restricted.filter(({ service, port }) => isOpenIn(deployedSpec(project, service, deployed), port)))
}

/** Refuses to close a port of the containers that a takeover replaces, unless the user has asked for that. @throws Exit */
export function checkTakenOverPorts(
  project: Project,
  restricted: readonly RestrictedPort[],
  containers: readonly string[],
): void {
  refuseToClose(restricted.filter(({ service }) => hasContainer(project, service, containers)))
}

/** Whether the containers that a takeover replaces have a port of an override file, which then has to stay open. */
export const hasTakenOverOverridePort = (
  project: Project,
  restricted: readonly RestrictedPort[],
  containers: readonly string[],
): boolean => restricted.some(({ service, isOfOverride }) => isOfOverride && hasContainer(project, service, containers))

function refuseToClose(open: readonly RestrictedPort[]): void {
  const ports = open.filter(({ isRequested, isOfOverride }) => !isRequested && !isOfOverride)
  if (ports.length === 0) return
  const names = listOf([...new Set(ports.map((port) => `port ${subjectOf(port)} (${port.reason})`))])
  const close = protectCommand(ports.map((port) => `--${port.isLocal ? 'local' : 'close'}-port ${entryOf(port)}`))
  throw new Exit(
    1,
    `the deploy would close ${names}, which other machines can reach today: to keep that, run ${openCommand(ports)}, or to close it, ${close}`,
  )
}

/** Returns the published ports that keep the gateway from starting, each as SERVICE=PORT. */
export const gatewayPortsOf = (project: Project): string[] =>
  Object.entries(project.services).flatMap(([service, definition]) =>
    (whyUnpublished(project, definition) ? [] : (definition.ports ?? []))
      .filter((port) => ['80', '443'].includes(port.published ?? '') && publishedPort(port).protocol === 'tcp')
      .map((port) => entryOf({ service, port })),
  )
