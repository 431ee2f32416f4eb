// Docker's specs and settings as Shoal takes them. No I/O.
import { notFound } from '../../common/errors.js'
import type { Labels } from '../../common/rules/labels.js'
import { repositoryOf } from '../names.js'
import type { HostFacts, Settings } from './contract.js'
import { cleanPath, isBind, type Mount, type Network, type Port, type Service, type ServiceSpec } from './objects.js'

/** What replaces Docker's IDs, by kind and Docker's ID. Networks are given by name. */
export type IdMap = { readonly [kind in 'node' | 'network' | 'secret' | 'config']: ReadonlyMap<string, string> }

/** @throws notFound `notImported` if the service refers to an object that is not in `ids` */
export function translateService(spec: ServiceSpec, ids: IdMap): ServiceSpec {
  const idOf = (kind: keyof IdMap, id: string, name = id): string => {
    const found = ids[kind].get(id)
    if (found === undefined) throw notFound('notImported', `its ${kind} ${name} is not imported`)
    return found
  }
  const networks = (all: ServiceSpec['Networks']): ServiceSpec['Networks'] =>
    all?.map((network) => ({ ...network, Target: idOf('network', network.Target) }))
  const { ContainerSpec, Placement, Networks } = spec.TaskTemplate
  return {
    ...spec,
    Networks: networks(spec.Networks),
    TaskTemplate: {
      ...spec.TaskTemplate,
      ContainerSpec: ContainerSpec && {
        ...ContainerSpec,
        Secrets: ContainerSpec.Secrets?.map((s) => ({ ...s, SecretID: idOf('secret', s.SecretID, s.SecretName) })),
        Configs: ContainerSpec.Configs?.map((c) => ({ ...c, ConfigID: idOf('config', c.ConfigID, c.ConfigName) })),
      },
      Placement: Placement && {
        ...Placement,
        Constraints: Placement.Constraints?.map((constraint) => translateConstraint(constraint, ids.node)),
      },
      Networks: networks(Networks),
    },
  }
}

/** The ID of a node that is gone stays, and matches no node here either. */
function translateConstraint(constraint: string, nodeIds: IdMap['node']): string {
  return constraint.replace(
    /^(\s*node\.id\s*[=!]=\s*)(\w+)/i,
    (_, start: string, id: string) => start + (nodeIds.get(id.toLowerCase()) ?? id),
  )
}

/** Replaces the sources of bind mounts, and adds labels to the mounts of volumes. */
export function withMounts(
  spec: ServiceSpec,
  bindSources: Readonly<Record<string, string>>,
  labelsOf: (mount: Mount) => Labels | undefined,
): ServiceSpec {
  const { ContainerSpec } = spec.TaskTemplate
  if (!ContainerSpec?.Mounts) return spec
  const Mounts = ContainerSpec.Mounts.map((mount): Mount => {
    const { Source = '', VolumeOptions } = mount
    if (isBind(mount)) return { ...mount, Source: bindSources[cleanPath(Source)] ?? Source }
    const labels = labelsOf(mount)
    if (!labels) return mount
    return { ...mount, VolumeOptions: { ...VolumeOptions, Labels: { ...VolumeOptions?.Labels, ...labels } } }
  })
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, ContainerSpec: { ...ContainerSpec, Mounts } } }
}

/** An image's name with its digest, and the platforms that it is for. */
export interface ResolvedImage {
  readonly reference: string
  readonly platforms: readonly object[]
}

export function withImage(spec: ServiceSpec, image: ResolvedImage | undefined): ServiceSpec {
  if (image === undefined) return spec
  const ContainerSpec = { ...spec.TaskTemplate.ContainerSpec, Image: image.reference }
  const Placement = { ...spec.TaskTemplate.Placement, Platforms: image.platforms }
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, ContainerSpec, Placement } }
}

/** The constraints that keep a service on these nodes, without those that it has. Constraints cannot say "or". */
export function pinsFor(spec: ServiceSpec, nodeIds: readonly string[], allNodeIds: readonly string[]): string[] {
  if (nodeIds.length === 0 || nodeIds.length === allNodeIds.length) return []
  const pins =
    nodeIds.length === 1
      ? [`node.id==${nodeIds[0]}`]
      : allNodeIds.filter((id) => !nodeIds.includes(id)).map((id) => `node.id!=${id}`)
  return pins.filter((pin) => !spec.TaskTemplate.Placement?.Constraints?.includes(pin))
}

/** Neither engine replaces a task if only constraints change, and its node meets them. */
export function withPins(spec: ServiceSpec, pins: readonly string[], isPinned: boolean): ServiceSpec {
  const { Placement } = spec.TaskTemplate
  const before = Placement?.Constraints ?? []
  if (pins.every((pin) => before.includes(pin) === isPinned)) return spec
  const Constraints = [...before.filter((constraint) => !pins.includes(constraint)), ...(isPinned ? pins : [])]
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, Placement: { ...Placement, Constraints } } }
}

const isSameTarget = (a: Port, b: Port): boolean =>
  a.TargetPort === b.TargetPort && a.Protocol === b.Protocol && a.PublishMode === b.PublishMode

/** The ingress ports whose numbers Docker has chosen. */
export function assignedPortsOf({ Spec, Endpoint }: Service): Port[] {
  const wanted = Spec.EndpointSpec?.Ports ?? []
  return (Endpoint?.Ports ?? []).filter(
    (port) =>
      port.PublishedPort && !wanted.some((w) => w.PublishedPort === port.PublishedPort && isSameTarget(w, port)),
  )
}

/** Writes those numbers into the spec, or removes them. A service keeps a port when its number is removed. */
export function withAssignedPorts(spec: ServiceSpec, assigned: readonly Port[], isWritten: boolean): ServiceSpec {
  if (assigned.length === 0) return spec
  const left = [...assigned]
  const Ports = spec.EndpointSpec?.Ports?.map((port): Port => {
    const at = left.findIndex(
      (a) => isSameTarget(a, port) && (port.PublishedPort || 0) === (isWritten ? 0 : a.PublishedPort),
    )
    if (at < 0) return port
    const { PublishedPort } = left.splice(at, 1)[0]!
    return { ...port, PublishedPort: isWritten ? PublishedPort : undefined }
  })
  return { ...spec, EndpointSpec: { ...spec.EndpointSpec, Ports } }
}

/** Each cluster allocates its own VXLAN IDs. */
const VNI_OPTION = 'com.docker.network.driver.overlay.vxlanid_list'

/** The request that creates the network with the same subnets. Shoal's ingress network gets a larger one of its own. */
export function translateNetwork(network: Network): Omit<Network, 'Id'> {
  const { [VNI_OPTION]: _, ...Options } = network.Options ?? {}
  const { Name, Scope, Driver, Internal, Attachable, Ingress, EnableIPv4, EnableIPv6, ConfigOnly, Labels } = network
  if (network.ConfigFrom?.Network) return { Name, Scope, Driver, Attachable, Labels, ConfigFrom: network.ConfigFrom }
  const IPAM = Ingress ? undefined : network.IPAM
  if (ConfigOnly) return { Name, Scope, Driver: '', ConfigOnly, EnableIPv6, IPAM, Options, Labels }
  return { Name, Scope, Driver, Internal, Attachable, Ingress, EnableIPv4, EnableIPv6, IPAM, Options, Labels }
}

/** The keys of daemon.json that decide where tasks run, where their images come from, and their containers' defaults. */
const IMPORTED_SETTINGS = [
  'allow-nondistributable-artifacts',
  'default-ipc-mode',
  'default-runtime',
  'default-shm-size',
  'default-ulimits',
  'dns',
  'dns-opts',
  'dns-search',
  'init',
  'insecure-registries',
  'labels',
  'log-driver',
  'log-opts',
  'mtu',
  'no-new-privileges',
  'node-generic-resources',
  'proxies',
  'registry-mirrors',
  'runtimes',
  'seccomp-profile',
]

/** What is added to Shoal's daemon.json, and the keys of dockerd's that are not. Its flags may have set labels too. */
export function translateSettings(facts: HostFacts): { readonly settings: Settings; readonly ignored: string[] } {
  const settings = Object.fromEntries(Object.entries(facts.settings).filter(([key]) => IMPORTED_SETTINGS.includes(key)))
  const { Labels, LoggingDriver = 'json-file' } = facts.docker
  if (Labels?.length) settings.labels = Labels
  // The options in the package's file are those of json-file.
  if (LoggingDriver !== 'json-file')
    Object.assign(settings, { 'log-driver': LoggingDriver, 'log-opts': settings['log-opts'] ?? {} })
  return { settings, ignored: Object.keys(facts.settings).filter((key) => !IMPORTED_SETTINGS.includes(key)) }
}

/** The name under which an engine lists a service's image: "nginx:latest", or with a digest "nginx@sha256:...". */
export function imageName(reference: string): string {
  if (reference.startsWith('sha256:')) return reference
  const [name = '', digest] = reference.replace(/^(?:index\.)?docker\.io\/(?:library\/)?/, '').split('@')
  const repository = repositoryOf(name)
  return digest ? `${repository}@${digest}` : repository === name ? `${name}:latest` : name
}
