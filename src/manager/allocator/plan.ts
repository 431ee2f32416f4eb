import type { Endpoint, Network, NetworkAttachment, NetworkAttachmentConfig, PortConfig, Service, Task } from '#proto'
import { NetworkAttachment as Attachment, EndpointMode, Endpoint as EndpointType, PublishMode } from '#proto'
import { virtualIpKey } from '../../common/api/compose-options.js'
import { addressesOfVip, ingressNetwork, isOverlay, type NetworkReads, resolveNetwork } from '../ipam/networks.js'
import {
  equal,
  gatewayNetwork,
  ingressPortsOf,
  joinsGateway,
  networksOf,
  scopedAliases,
  usesIngress,
} from '../objects/index.js'
import { type AllocationState, addressesOf, type Outcome } from './allocation-state.js'

/** The networks on which the service gets a virtual address. */
function vipNetworks(service: Service, view: NetworkReads): Outcome<readonly Network[]> {
  if (service.spec?.endpoint?.mode === EndpointMode.DNSRR) return { ok: true, value: [] }
  const networks: Network[] = []
  for (const { target } of networksOf(service.spec)) {
    const network = resolveNetwork(target, view)
    if (network === null) return { ok: false, reason: `network ${target} not found` }
    if (isOverlay(network) && !networks.some((n) => n.id === network.id)) networks.push(network)
  }
  if (usesIngress(service)) {
    const ingress = ingressNetwork(view)
    if (ingress === null) return { ok: false, reason: 'the cluster has no ingress network for the published ports' }
    if (!networks.some((n) => n.id === ingress.id)) networks.push(ingress)
  }
  return { ok: true, value: networks }
}

/** The auxiliary addresses that a network reserves as the service's virtual IPs. */
function reservedVips({ spec }: Service, { ipam }: Network): string[] {
  const key = virtualIpKey(spec?.annotations?.name ?? '')
  return (ipam?.configs ?? []).flatMap(({ reserved }) => reserved[key] ?? [])
}

/** The service's desired endpoint. It keeps the addresses and ports that it has. On failure nothing is allocated. */
export function planEndpoint(service: Service, view: NetworkReads, allocations: AllocationState): Outcome<Endpoint> {
  const networks = vipNetworks(service, view)
  if (!networks.ok) return networks
  const had = service.endpoint?.virtualIps ?? []
  const ports: Outcome<PortConfig[]> = allocations.allocatePorts(service)
  if (!ports.ok) return ports
  const virtualIps = had.filter((v) => networks.value.some((n) => n.id === v.networkId))
  const taken: (readonly [string, string])[] = []
  for (const network of networks.value) {
    if (virtualIps.some((v) => v.networkId === network.id)) continue
    const result = allocations.allocateAddresses(service.id, network.id, reservedVips(service, network), {
      mayBeReserved: true,
    })
    if (!result.ok) {
      for (const [networkId, address] of taken) allocations.releaseAddress(service.id, networkId, address)
      allocations.setPorts(service.id, service.endpoint?.ports ?? [])
      return result
    }
    // The service gets one address of each family that the network has.
    if (result.value.length === 0) continue
    for (const address of result.value) taken.push([network.id, address])
    const ofFamily = (isV6: boolean): string => result.value.find((a) => a.includes(':') === isV6) ?? ''
    virtualIps.push({ networkId: network.id, address: ofFamily(false), ipv6Address: ofFamily(true) })
  }
  for (const v of had)
    if (!virtualIps.includes(v))
      for (const address of addressesOfVip(v)) allocations.releaseAddress(service.id, v.networkId, address)
  return {
    ok: true,
    value: EndpointType.create({ spec: service.spec?.endpoint ?? null, ports: ports.value, virtualIps }),
  }
}

/**
 * The service's ports and addresses, under the endpoint specification that the task was made from. A task of an older
 * specification keeps the host ports of that one.
 */
export function taskEndpoint(task: Task, ofService: Endpoint): Endpoint {
  const spec = task.endpoint?.spec ?? null
  if (equal(spec, ofService.spec)) return { ...ofService, spec }
  const hostPorts = (spec?.ports ?? []).filter((port) => port.publishMode === PublishMode.HOST)
  return { ...ofService, spec, ports: [...ingressPortsOf(ofService.ports), ...hostPorts] }
}

/** The task's network attachments with their addresses, including those for published ports and domains. */
export function planAttachments(
  task: Task,
  service: Service | null,
  view: NetworkReads,
  allocations: AllocationState,
): Outcome<NetworkAttachment[]> {
  const configs: NetworkAttachmentConfig[] = [
    ...(task.spec?.networks.length ? task.spec.networks : networksOf(service?.spec ?? null)),
  ]
  if (ingressPortsOf(task.endpoint?.spec?.ports).length > 0) {
    const ingress = ingressNetwork(view)
    if (ingress === null) return { ok: false, reason: 'the cluster has no ingress network for the published ports' }
    if (!configs.some((c) => resolveNetwork(c.target, view)?.id === ingress.id))
      configs.push({ target: ingress.id, aliases: [], driverOpts: {}, addresses: [] })
  }
  if (joinsGateway(task)) {
    const gateway = gatewayNetwork(view)
    if (gateway === null) return { ok: false, reason: 'the cluster has no gateway network for the domains' }
    // The gateway network is internal. A task without other networks keeps the default bridge for its outbound traffic.
    for (const target of configs.length > 0 ? [gateway.id] : ['bridge', gateway.id])
      configs.push({ target, aliases: [], driverOpts: {}, addresses: [] })
  }
  const attachments: NetworkAttachment[] = []
  const undo = (reason: string): Outcome<NetworkAttachment[]> => {
    for (const [networkId, address] of addressesOf({ ...task, networks: attachments }))
      allocations.releaseAddress(task.id, networkId, address)
    return { ok: false, reason }
  }
  for (const config of configs) {
    const network = resolveNetwork(config.target, view)
    if (network === null) return undo(`network ${config.target} not found`)
    let addresses: readonly string[] = []
    if (isOverlay(network)) {
      const result = allocations.allocateAddresses(task.id, network.id, config.addresses)
      if (!result.ok) return { ...undo(result.reason), ...result }
      addresses = result.value
    }
    attachments.push(
      Attachment.create({
        network,
        addresses: [...addresses],
        aliases: aliasesOf(task, service, config),
        driverOpts: config.driverOpts,
      }),
    )
  }
  return { ok: true, value: attachments }
}

/** A host name that is scoped to the stack is listed too, since the dispatcher reads only the task. */
function aliasesOf(task: Task, service: Service | null, { target, aliases }: NetworkAttachmentConfig): string[] {
  const hostname = task.spec?.container?.hostname ?? ''
  const ofHostname = scopedAliases(service, target, [hostname]).filter((name) => name !== hostname)
  return [...scopedAliases(service, target, aliases), ...ofHostname]
}
