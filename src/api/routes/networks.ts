import type { FastifyInstance, FastifyRequest } from 'fastify'
import { AnySpec, type Caller, type ListFilter, NetworkSpec, ObjectKind } from '#proto'
import type { VerboseNetworkFields } from '../../common/api/filtered-json.js'
import { conflict, forbidden, invalid, isKind, STACK_LABEL } from '../../common/index.js'
import { ignoredLabels, labelWarning } from '../../common/rules/known-labels.js'
import type { EndpointSettings } from '../../engine/index.js'
import { isRestricted, requireAdmin } from '../../manager/index.js'
import {
  checkBridgeOptions,
  findNetwork,
  type IpamPool,
  type LocalNetworkSpec,
  type NetworkRecord,
  unusedNetworkOptions,
  validateMtu,
  validatePools,
} from '../../overlay/index.js'
import { reportObjects } from '../audit/report.js'
import { object, type ShapeOf } from '../body.js'
import type { ApiModules } from '../contract.js'
import { ENDPOINT } from '../convert/container-shape.js'
import { networkJson, swarmNetworkRecord } from '../convert/network.js'
import { networkServices, networkStatus } from '../network-details.js'
import { networkEvent } from '../object-events.js'
import { pruneEvent, pruneUntil } from '../prune.js'
import { bool, Filters, type Query, text } from '../query.js'
import { atLeast } from '../streams.js'
import { withNetworks } from '../swarm-networks.js'
import { isSet, unknownFieldWarnings } from '../unknown-fields.js'
import { refuseSecondCopy } from './deployed-project.js'
import { registerNetworkDoctor } from './network-doctor.js'
import { registerNetworkSize } from './network-size.js'

interface IpamBody {
  Driver?: string
  Options?: Record<string, string> | null
  Config?:
    | { Subnet?: string; IPRange?: string; Gateway?: string; AuxiliaryAddresses?: Record<string, string> | null }[]
    | null
}

/** The body that creates a network. */
export interface CreateBody {
  Name?: string
  CheckDuplicate?: boolean
  Driver?: string
  Scope?: string
  Internal?: boolean
  Attachable?: boolean
  Ingress?: boolean
  ConfigOnly?: boolean
  ConfigFrom?: { Network?: string } | null
  IPAM?: IpamBody | null
  EnableIPv4?: boolean | null
  EnableIPv6?: boolean | null
  Options?: Record<string, string> | null
  Labels?: Record<string, string> | null
}

/** Its types. */
export const CREATE: ShapeOf<CreateBody> = {
  Name: 'string',
  CheckDuplicate: 'boolean',
  Driver: 'string',
  Scope: 'string',
  Internal: 'boolean',
  Attachable: 'boolean',
  Ingress: 'boolean',
  ConfigOnly: 'boolean',
  ConfigFrom: { Network: 'string' },
  IPAM: {
    Driver: 'string',
    Options: 'map',
    Config: [{ Subnet: 'string', IPRange: 'string', Gateway: 'string', AuxiliaryAddresses: 'map' }],
  },
  EnableIPv4: 'boolean',
  EnableIPv6: 'boolean',
  Options: 'map',
  Labels: 'map',
}

/** The networks that exist from the start. */
export const PREDEFINED = new Set(['bridge', 'host', 'none'])

/** The calls about networks. */
export function registerNetworks(app: FastifyInstance, m: ApiModules): void {
  const { networks, containers, events } = m.engine
  const isManager = (): boolean => {
    const s = m.cluster.state()
    return s.localNodeState === 'active' && s.controlAvailable
  }
  const swarmNetworks = async (filters: ListFilter[] = []): Promise<NetworkRecord[]> => {
    if (!isManager()) return []
    try {
      const { objects } = await m.cluster.control().list({ kind: ObjectKind.KIND_NETWORK, filters })
      return objects.flatMap((o) => (o.network ? [swarmNetworkRecord(o.network)] : []))
    } catch (caught) {
      if (!isKind(caught, 'unavailable') || filters.length > 0) throw caught
      // A cluster without a leader must not prevent calls about this host's own networks. So what the host knows of the
      // cluster's is enough.
      return networks.networks().filter((n) => n.scope === 'swarm')
    }
  }
  /**
   * Finds a network. Full ids take precedence over names, and names over beginnings of ids. `scope`: looks only for
   * networks of that scope; empty for all.
   */
  const find = async (reference: string, scope: string): Promise<NetworkRecord> => {
    const local = networks.networks()
    // If each node has a network of its own for one of the cluster, this node's record has the addresses.
    const swarm = (scope === 'local' ? [] : await swarmNetworks()).map((n) => local.find((l) => l.id === n.id) ?? n)
    const inScope = (n: NetworkRecord): boolean =>
      scope === '' ||
      n.scope === scope ||
      // Services may use the networks that every host has, so clients look for them in the swarm.
      (scope === 'swarm' && isManager() && PREDEFINED.has(n.name))
    const all = [
      ...local.filter((n) => n.scope === 'local'),
      ...swarm,
      ...(isManager() ? [] : local.filter((n) => n.scope === 'swarm')),
    ].filter(inScope)
    return findNetwork(all, reference, {
      name: (count) => ` (${count} matches found based on name)`,
      id: (count) => ` (${count} matches found based on ID prefix)`,
    })
  }

  const listNetworks = async (request: FastifyRequest): Promise<object[]> => {
    const f = Filters.parse(request.query as Query, ['dangling', 'driver', 'id', 'label', 'name', 'scope', 'type'])
    const used = containers.list()
    const swarm = await swarmNetworks()
    const known = new Set(swarm.map((n) => n.id))
    const inUse = (n: NetworkRecord): boolean => networks.endpoints(n.id).length > 0
    // A manager still has a removed network of the cluster while its tasks stop. Listing it would keep clients from
    // creating a new one of that name.
    const isListed = (n: NetworkRecord): boolean => !known.has(n.id) && !(n.scope === 'swarm' && isManager())
    return [...networks.networks().filter(isListed), ...swarm]
      .filter(
        (n) =>
          f.exact('driver', n.driver) &&
          f.exact('scope', n.scope) &&
          f.contains('id', n.id) &&
          f.name('name', n.name) &&
          f.labels('label', n.labels),
      )
      .filter((n) => !f.has('type') || f.values('type').includes(PREDEFINED.has(n.name) ? 'builtin' : 'custom'))
      .filter((n) => !f.has('dangling') || f.bool('dangling', false) === (!PREDEFINED.has(n.name) && !inUse(n)))
      .map((n) => networkJson(n, networks, used, request.apiVersion < '1.28'))
  }
  registerNetworkSize(app, m, (reference) => find(reference, ''))
  registerNetworkDoctor(app, m, async (reference) => (await find(reference, '')).id)
  app.get('/networks', listNetworks)
  app.get('/networks/', listNetworks)

  app.get<{ Params: { id: string } }>('/networks/:id', async (request) => {
    const q = request.query as Query
    const n = await find(request.params.id, text(q, 'scope'))
    return {
      ...networkJson(n, networks, containers.list(), true),
      ...(atLeast(request.apiVersion, '1.52') ? await networkStatus(m, n) : {}),
      ...(bool(q, 'verbose') && n.scope === 'swarm' && isManager()
        ? ({ Services: await networkServices(m, n.id) } satisfies VerboseNetworkFields)
        : {}),
    }
  })

  app.post('/networks/create', async (request, reply) => {
    const b = object<CreateBody>(request.body, CREATE, 'network')
    if (!b.Name) throw invalid('nameMissing', 'network name cannot be empty')
    if (PREDEFINED.has(b.Name) || b.Name === 'default')
      throw forbidden('predefinedNetwork', `operation is not permitted on predefined ${b.Name} network`)
    const driver = b.Driver || 'bridge'
    checkConfig(b, driver)
    if (!isRestricted(request.caller)) await refuseSecondCopy(m, 'network', b.Labels)
    const warnings = [
      ...unknownFieldWarnings(b, CREATE),
      ...ignoredLabels(b.Labels, 'network').map(labelWarning),
      ...unusedNetworkOptions(driver, b.Options ?? {}).map(
        (option) => `option ${option} is not known to the ${driver} driver and has no effect`,
      ),
    ]
    const toSwarm = b.Scope === 'swarm' || driver === 'overlay' || (b.Ingress ?? false)
    if (!toSwarm) requireAdmin(request.caller, 'create a network with another Driver than overlay')
    const others = toSwarm ? networks.networks().filter((n) => n.scope === 'local') : await swarmNetworks()
    // Up to API 1.43, names were unique only if the client asked for that.
    const sameName = !b.CheckDuplicate && !atLeast(request.apiVersion, '1.44')
    if (!sameName && others.some((n) => n.name === b.Name))
      throw conflict('networkNameInUse', `network with name ${b.Name} already exists`)
    if (toSwarm) {
      await networks.requireDriver(driver)
      const created = await m.cluster
        .control()
        .create({ spec: AnySpec.create({ network: swarmSpec(b, driver) }) }, request.caller)
      reply.code(201)
      return { Id: created.object?.network?.id ?? '', Warning: [...created.warnings, ...warnings].join('; ') }
    }
    const n = await networks.createNetwork(localSpec(b, driver), sameName)
    events.publish(networkEvent('create', n))
    reply.code(201)
    return { Id: n.id, Warning: warnings.join('; ') }
  })

  const remove = async (n: NetworkRecord, caller: Caller | null): Promise<void> => {
    if (n.scope === 'swarm') {
      await m.cluster.control().remove({ kind: ObjectKind.KIND_NETWORK, id: n.id, force: false }, caller)
      return
    }
    requireAdmin(caller, 'remove a network of one host')
    await networks.removeNetwork(n.id)
    events.publish(networkEvent('destroy', n))
  }

  app.delete<{ Params: { id: string } }>('/networks/:id', async (request, reply) => {
    const n = await find(request.params.id, '')
    await remove(n, request.caller)
    return reply.code(204).send()
  })

  app.post<{ Params: { id: string } }>('/networks/:id/connect', async (request, reply) => {
    const b = object<{ Container?: string; EndpointConfig?: EndpointSettings | null }>(
      request.body,
      { Container: 'string', EndpointConfig: ENDPOINT },
      'connect',
    )
    const reference = request.params.id
    await withNetworks(m, [reference], async () => {
      const n = await find(reference, '')
      await containers.connect(b.Container ?? '', n.id, b.EndpointConfig ?? null)
    })
    return reply.code(200).send()
  })

  app.post<{ Params: { id: string } }>('/networks/:id/disconnect', async (request, reply) => {
    const b = object<{ Container?: string; Force?: boolean }>(
      request.body,
      { Container: 'string', Force: 'boolean' },
      'disconnect',
    )
    const force = b.Force ?? false
    const { id } = await find(request.params.id, '').catch((e: unknown) => {
      // The container's record may still have it.
      if (isKind(e, 'notFound')) return request.params
      throw e
    })
    await containers.disconnect(b.Container ?? '', id, force)
    return reply.code(200).send()
  })

  app.post('/networks/prune', async (request) => {
    const f = Filters.parse(request.query as Query, ['until', 'label', 'label!'])
    const until = pruneUntil(f, m.clock.now())
    const deleted: string[] = []
    for (const n of [...networks.networks().filter((x) => x.scope === 'local'), ...(await swarmNetworks())]) {
      if (
        PREDEFINED.has(n.name) ||
        n.ingress ||
        n.createdMs > until ||
        !f.labels('label', n.labels) ||
        !f.notLabels('label!', n.labels)
      )
        continue
      try {
        await remove(n, request.caller)
        deleted.push(n.name)
        reportObjects(request, [{ name: n.name, stack: n.labels[STACK_LABEL] ?? '' }])
      } catch (e) {
        // A prune leaves networks alone that are in use.
        if (!(isKind(e, 'forbidden') || isKind(e, 'conflict') || isKind(e, 'invalid') || isKind(e, 'notFound'))) throw e
      }
    }
    events.publish(pruneEvent('network', 0))
    return { NetworksDeleted: deleted.length > 0 ? deleted : null }
  })
}

/** Refuses wrong addresses, MTUs and options. Conflicts with other networks are found when the network is made. */
export function checkConfig(b: CreateBody, driver: string): void {
  if (b.Scope && !['local', 'swarm', 'global'].includes(b.Scope))
    throw invalid('networkConfig', `invalid Scope "${b.Scope}": use local or swarm`)
  const incomplete = b.IPAM?.Config?.find((c) => !c.Subnet && isSet(c))
  if (incomplete)
    throw invalid('networkConfig', 'invalid network config: IPRange, Gateway and AuxiliaryAddresses need a Subnet')
  const ipv6 = b.EnableIPv6 ?? false
  // A plugin may have its own rules for addresses.
  const isOurs = ['', 'default'].includes(b.IPAM?.Driver ?? '')
  const fault =
    (isOurs ? validatePools(pools(b.IPAM), ipv6, driver) : null) ?? validateMtu(b.Options ?? {}, { driver, ipv6 })
  if (fault !== null) throw invalid('networkConfig', fault, { network: b.Name })
  // A network of the swarm is only created on a node when a task needs it.
  if (driver === 'bridge' && !b.ConfigFrom?.Network)
    checkBridgeOptions({ name: b.Name!, options: b.Options ?? {}, internal: b.Internal ?? false })
}

function pools(ipam: IpamBody | null | undefined): IpamPool[] {
  return (ipam?.Config ?? [])
    .filter((c) => c.Subnet)
    .map((c) => ({
      subnet: c.Subnet!,
      ...(c.IPRange ? { range: c.IPRange } : {}),
      ...(c.Gateway ? { gateway: c.Gateway } : {}),
      ...(c.AuxiliaryAddresses ? { reserved: c.AuxiliaryAddresses } : {}),
    }))
}

/** The specification of a network of this host. */
export const localSpec = (b: CreateBody, driver: string): LocalNetworkSpec => ({
  name: b.Name!,
  driver,
  internal: b.Internal ?? false,
  attachable: b.Attachable ?? false,
  ipv6: b.EnableIPv6 ?? false,
  ...(b.EnableIPv4 === false ? { isIpv4Disabled: true } : {}),
  ipam: { driver: b.IPAM?.Driver || 'default', options: b.IPAM?.Options ?? {}, pools: pools(b.IPAM) },
  options: b.Options ?? {},
  labels: b.Labels ?? {},
  configOnly: b.ConfigOnly ?? false,
  configFrom: b.ConfigFrom?.Network || null,
})

/** The specification of a network of the swarm. */
export const swarmSpec = (b: CreateBody, driver: string): NetworkSpec =>
  NetworkSpec.create({
    annotations: { name: b.Name!, labels: b.Labels ?? {} },
    driverConfig: { name: driver, options: b.Options ?? {} },
    ipv4Disabled: b.EnableIPv4 === false,
    ipv6Enabled: b.EnableIPv6 ?? false,
    internal: b.Internal ?? false,
    attachable: b.Attachable ?? false,
    ingress: b.Ingress ?? false,
    configFrom: b.ConfigFrom?.Network ?? '',
    ipam: b.IPAM
      ? {
          driver: { name: b.IPAM.Driver || 'default', options: b.IPAM.Options ?? {} },
          configs: pools(b.IPAM).map((p) => ({
            subnet: p.subnet,
            range: p.range ?? '',
            gateway: p.gateway ?? '',
            reserved: { ...(p.reserved ?? {}) },
          })),
        }
      : null,
  })
