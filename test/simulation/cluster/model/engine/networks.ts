// The records of a host's networks. Containers get no addresses on them, and send no packets.
import { swarmNetworkRecord } from '../../../../../src/api/convert/network.js'
import { conflict, forbidden, newHexId, STACK_LABEL } from '../../../../../src/common/index.js'
import { findNetwork } from '../../../../../src/overlay/find-network.js'
import type { EndpointRecord, NetworkRecord, NetworkService } from '../../../../../src/overlay/index.js'
import type { Host } from '../host.js'
import type { Process } from '../process.js'
import { partialModel } from '../unmodelled.js'
import { probeService } from './probes.js'

const PREDEFINED = Object.entries({ bridge: 'bridge', host: 'host', none: 'null' }).map(
  ([name, driver]): NetworkRecord => ({
    ...{ name, driver, id: Buffer.from(name).toString('hex').padEnd(64, '0'), scope: 'local', createdMs: 0 },
    ...{ internal: false, attachable: false, ingress: false, ipv6: false, configOnly: false, configFrom: null },
    ...{ ipam: { driver: 'default', options: {}, pools: [] }, options: {}, labels: {}, driverState: {} },
  }),
)

const NO_ADDRESSES = {
  ...{ macAddress: '', ipv4Address: '', ipv4PrefixLength: 0, gateway: '', ipv6Address: '', ipv6PrefixLength: 0 },
  ...{ ipv6Gateway: '', aliases: [], dnsNames: [], interfaceName: 'eth0' },
}

export function createNetworks(host: Host, process: Process): NetworkService {
  /** The networks of the swarm that standalone containers have asked for. */
  const attachable = new Map<string, NetworkRecord>()
  const endpoints = (networkId: string): EndpointRecord[] =>
    host
      .running()
      .filter(({ record }) => Object.values(record.endpoints).some(({ NetworkID }) => NetworkID === networkId))
      .map(({ id, name }) => ({ ...NO_ADDRESSES, networkId, endpointId: id, sandboxId: id, name }))
  const networks = (): NetworkRecord[] => {
    const ofTasks = host.running().flatMap(({ task }) => task.networks.flatMap((a) => a.network ?? []))
    const ofSwarm = [
      ...[...attachable.values()].map((network) => ({ ...network, isUnsure: endpoints(network.id).length === 0 })),
      ...ofTasks.map(swarmNetworkRecord),
    ]
    return [...PREDEFINED, ...host.networks.values(), ...new Map(ofSwarm.map((n) => [n.id, n])).values()]
  }
  const matches = (count: number): string => ` (${count} matches found)`
  return partialModel<NetworkService>(host.sim, 'networks', {
    networks,
    endpoints,
    connectionsOf: async (stack) =>
      host
        .running()
        .filter(({ task }) => task.serviceAnnotations?.labels[STACK_LABEL] === stack)
        .map(({ task, behaviour }) => ({
          serviceId: task.serviceId,
          hasOutbound: behaviour.connectsToOutside ?? false,
          hasInbound: false,
        })),
    probeService: (request) => probeService(host, process, request),
    findNetwork: (reference) => findNetwork(networks(), reference, { name: matches, id: matches }),
    async createNetwork(spec, allowsSameName) {
      await process.sleep(1)
      if (!allowsSameName && [...PREDEFINED, ...host.networks.values()].some(({ name }) => name === spec.name))
        throw conflict('networkNameInUse', `network with name ${spec.name} already exists`)
      const id = newHexId()
      host.networks.set(id, { ...spec, id, scope: 'local', createdMs: process.now(), ingress: false, driverState: {} })
      return host.networks.get(id)!
    },
    async removeNetwork(id) {
      await process.sleep(1)
      const { name } = networks().find((network) => network.id === id) ?? {}
      if (endpoints(id).length > 0)
        throw forbidden('networkInUse', `error while removing network: network ${name} id ${id} has active endpoints`)
      host.networks.delete(id)
    },
    ensureSwarmNetwork: async (network) => attachable.set(network.id, swarmNetworkRecord(network)).get(network.id)!,
    requireDriver: async () => {},
    subnetConflicts: () => [],
    dataPath: () => null,
    hostAddresses: async () => [],
    fastPathStatus: () => 'off',
  })
}
