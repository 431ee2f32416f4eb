import {
  Annotations,
  type Caller,
  type Cluster,
  Driver,
  IPAMConfig,
  IPAMOptions,
  Network,
  NetworkSpec,
  NodeState,
  type Task,
  TaskState,
  type UpdateRequest,
} from '#proto'
import { conflict, forbidden, newObjectId } from '../../common/index.js'
import { someOf } from '../../common/list-of.js'
import { INSTALL_WIREGUARD } from '../../common/rules/data-path.js'
import { overlaps, parseCidr } from '../ipam/cidr.js'
import { parseRoutes, routedBy } from '../ipam/host-routes.js'
import { resizeIngress, suggestion } from '../ipam/ingress-resize.js'
import { parseSubnet, resizeSubnets } from '../ipam/network-resize.js'
import { SubnetPool } from '../ipam/subnet-pool.js'
import { badSpec, networksOf, objectNotFound, refused, usesGateway } from '../objects/index.js'
import { findPausedUser } from '../orchestrator/index.js'
import { authorizeObject, authorizeSpec } from '../stack-policy/index.js'
import type { ReadView, Store, Transaction } from '../store/index.js'
import { checkName } from './validate-common.js'

const PREDEFINED_LABEL = 'com.docker.swarm.predefined'

/**
 * The subnet of a new cluster's ingress network, which avoids its host's routes. The allocator cannot choose it, because it
 * runs before the node has reported them.
 */
export function ingressSubnet(cluster: Cluster, hostRoutes: readonly string[]): string | null {
  const pool = new SubnetPool()
  pool.configure(cluster.defaultAddressPool, cluster.subnetSize)
  return pool.allocateIngress(parseRoutes(hostRoutes))
}

/** The routing mesh's own network, which is made with the cluster. Without a subnet the allocator chooses one. */
export const ingressNetwork = (id: string, subnet: string | null = null): Network =>
  Network.create({
    id,
    spec: NetworkSpec.create({
      annotations: Annotations.create({ name: 'ingress' }),
      driverConfig: Driver.create({ name: 'overlay' }),
      ipam: IPAMOptions.create({
        driver: Driver.create({ name: 'default' }),
        configs: subnet ? [IPAMConfig.create({ subnet })] : [],
      }),
      ingress: true,
    }),
  })

/** The cluster's ingress network, unless it is being removed. */
export const presentIngress = (view: ReadView): Network | undefined =>
  view.list('network').find((n) => n.spec?.ingress && !n.pendingDelete)

/** Creates, changes and removes the cluster's networks. */
export class NetworkControl {
  constructor(private readonly store: Store) {}

  create(spec: NetworkSpec, caller: Caller | null = null): Promise<{ id: string; warnings: string[] }> {
    return this.store.update((tx) => this.createIn(tx, spec, caller))
  }

  createIn(tx: Transaction, spec: NetworkSpec, caller: Caller | null): { id: string; warnings: string[] } {
    checkNetworkSpec(spec)
    const id = newObjectId()
    authorizeSpec(tx, caller, { kind: 'network', spec })
    const name = spec.annotations?.name ?? ''
    if (tx.byName('network', name)) throw conflict('nameInUse', `network with name ${name} already exists`, { name })
    const ingress = spec.ingress ? presentIngress(tx) : undefined
    if (ingress)
      throw conflict('ingressExists', `ingress network (${ingress.id}) is already present`, { id: ingress.id })
    checkOverlap(tx, spec)
    if (spec.ingress) checkNodeAddresses(tx, spec.ipam?.configs ?? [], ': choose another, or leave out --subnet')
    tx.create('network', Network.create({ id, spec }))
    const encryption = spec.driverConfig?.options.encrypted === undefined ? [] : unableToEncrypt(tx)
    return { id, warnings: [...routeWarnings(tx, spec), ...encryption] }
  }

  /** Only labels can change, and subnets can grow. The rest is immutable, since tasks are attached. */
  async update(request: UpdateRequest, caller: Caller | null = null): Promise<void> {
    const spec = request.spec?.network
    if (!spec) throw badSpec('the update has no network spec')
    await this.store.update((tx) => {
      const network = tx.get('network', request.id)
      if (!network?.spec) throw objectNotFound('network', request.id)
      authorizeObject(tx, caller, { kind: 'network', spec: network.spec }, spec)
      if (spec.annotations?.name !== network.spec.annotations?.name)
        throw badSpec('a network cannot be renamed: only its labels can change')
      tx.update('network', {
        ...resized(tx, network, spec.ipam?.configs ?? []),
        meta: { createdAt: null, updatedAt: null, version: request.version },
        spec: { ...network.spec, annotations: spec.annotations },
      })
    })
  }

  async remove(id: string, caller: Caller | null = null): Promise<void> {
    await this.store.update((tx) => {
      const network = tx.get('network', id)
      if (!network || network.pendingDelete) throw objectNotFound('network', id)
      authorizeObject(tx, caller, { kind: 'network', spec: network.spec })
      const name = network.spec?.annotations?.name ?? id
      if (network.spec?.annotations?.labels[PREDEFINED_LABEL] !== undefined)
        throw forbidden('predefinedNetwork', `network ${name} is a pre-defined network and cannot be removed`)
      const user = userOf(tx, network)
      if (user !== null)
        throw refused(
          'networkInUse',
          network.spec?.ingress
            ? `ingress network cannot be removed because ${user} depends on it`
            : `network ${id} is in use by ${user}`,
          { network: id },
        )
      // Tasks of removed services still use the network. It is removed with the last of them, and hidden until then.
      if (tx.tasksUsingNetwork(id).some(mayUse)) tx.update('network', { ...network, pendingDelete: true })
      else tx.remove('network', id)
    })
  }
}

/** The network with the wanted subnets. */
function resized(view: ReadView, network: Network, wanted: readonly IPAMConfig[]): Network {
  const spec = network.spec!
  if (spec.ingress) {
    const grown = resizeIngress(view, network, wanted)
    if (!grown) return network
    const remedy = suggestion(view, network)
    checkOverlap(view, { ...spec, ipam: grown.ipam }, network.id, remedy)
    // The current subnets are not checked, since a node in one of them may have joined later.
    const configs = grown.ipam!.configs.filter((c) => !network.ipam!.configs.includes(c))
    checkNodeAddresses(view, configs, remedy)
    return grown
  }
  const configs = resizeSubnets(network, wanted)
  if (!configs) return network
  if (spec.gateway) throw badSpec('the gateway network cannot be resized: create it again')
  const ipam = network.ipam && { ...network.ipam, configs }
  checkOverlap(view, { ...spec, ipam }, network.id)
  return { ...network, ipam }
}

/** Refuses an ingress subnet with a node's address in it: no task with a published port could connect to that node. */
function checkNodeAddresses(view: ReadView, configs: readonly IPAMConfig[], remedy: string): void {
  for (const { subnet } of configs) {
    const block = parseCidr(subnet)
    for (const { id, description } of block ? view.list('node') : []) {
      const address = parseCidr(description?.dataPathAddress ?? '')
      if (address && overlaps(address, block!))
        throw forbidden(
          'subnetOverlap',
          `subnet ${subnet} of the ingress network contains the address ${description!.dataPathAddress} of node ${description!.hostname || id}${remedy}`,
          { subnet, node: id },
        )
    }
  }
}

/** Warns of overlay subnets that a node routes elsewhere. Other drivers, such as macvlan, use the hosts' networks. */
function routeWarnings(view: ReadView, spec: NetworkSpec): string[] {
  if ((spec.driverConfig?.name || 'overlay') !== 'overlay') return []
  return (spec.ipam?.configs ?? []).flatMap(({ subnet }) => {
    const hit = routedBy(view.list('node'), subnet)
    return hit
      ? `subnet ${subnet} overlaps the route to ${hit.route} of node ${hit.node}: containers on the network cannot connect to hosts in ${subnet}; create it again without --subnet, or with a free one`
      : []
  })
}

function unableToEncrypt(view: ReadView): string[] {
  const names = view
    .list('node')
    .filter((n) => n.status?.state === NodeState.NODE_READY && !n.description?.dataPathKeys.length)
    .map((n) => n.description?.hostname || n.id)
  const which = someOf(names, 5)
  return names.length === 0
    ? []
    : [`these nodes cannot encrypt and will refuse tasks on the network: ${which}; there, ${INSTALL_WIREGUARD}`]
}

const mayUse = (task: Task): boolean =>
  (task.desiredState <= TaskState.TASK_RUNNING || task.desiredState === TaskState.TASK_REMOVE) &&
  (task.status?.state ?? 0) <= TaskState.TASK_RUNNING

/** What keeps the network from being removed: "service X" or "task Y"; null if nothing does. */
function userOf(view: ReadView, network: Network): string | null {
  for (const service of view.servicesUsingNetwork(network.id))
    if (!service.pendingDelete) return `service ${service.id}`
  if (network.spec?.ingress) {
    const service = view
      .list('service')
      .find((s) => !s.pendingDelete && s.spec?.endpoint?.ports.some((p) => p.publishMode === 0))
    if (service) return `service ${service.id}`
  }
  if (network.spec?.gateway) {
    if (view.cluster()?.gateway?.enabled) return 'the gateway'
    const service = view.list('service').find((s) => !s.pendingDelete && usesGateway(s))
    if (service) return `service ${service.id}`
  }
  const paused = findPausedUser(view, (spec) => networksOf(spec).some((n) => n.target === network.id))
  if (paused) return `the old version of service ${paused.id}, whose update is paused`
  // A task whose service was removed is about to end: `stack rm` removes services, and their network immediately
  // afterwards.
  const isLeaving = (task: Task): boolean =>
    (task.serviceId !== '' || task.oneOff !== null) &&
    (view.get('service', task.oneOff?.serviceId ?? task.serviceId)?.pendingDelete ?? true)
  for (const task of view.tasksUsingNetwork(network.id)) if (mayUse(task) && !isLeaving(task)) return `task ${task.id}`
  return null
}

function checkNetworkSpec(spec: NetworkSpec): void {
  checkName(spec.annotations)
  if (spec.annotations?.labels[PREDEFINED_LABEL] !== undefined)
    throw forbidden(
      'predefinedLabel',
      `label ${PREDEFINED_LABEL} is for internally created predefined networks and cannot be applied by users`,
    )
  const driver = spec.driverConfig?.name || 'overlay'
  if (spec.ingress) {
    if (spec.attachable) throw badSpec('ingress network cannot be attachable')
    if (spec.internal) throw badSpec('ingress network cannot be internal')
    if (driver !== 'overlay') throw badSpec(`ingress network must use the overlay driver, not ${driver}`)
    if (spec.ipv6Enabled) throw badSpec('ingress network cannot use IPv6')
  }
  if (spec.ipv4Disabled && !spec.ipv6Enabled) throw badSpec('IPv4 or IPv6 must be enabled')
  if (spec.ipam?.driver?.name && spec.ipam.driver.name !== 'default')
    throw badSpec(`IPAM driver ${spec.ipam.driver.name} is not supported: use default`)
  for (const c of spec.ipam?.configs ?? []) checkIpam(c)
}

function checkIpam(c: IPAMConfig): void {
  if (c.subnet === '' && (c.range !== '' || c.gateway !== '' || Object.keys(c.reserved).length > 0))
    throw badSpec('an IPAM range, gateway or reserved address needs a subnet')
  if (c.subnet !== '') parseSubnet(c.subnet)
}

/**
 * Rejects, with Docker's message, a subnet that overlaps another network's. A network that is being removed keeps its
 * subnet a little longer, and the new one waits for that.
 */
function checkOverlap(view: ReadView, spec: NetworkSpec, id = '', remedy = ': choose another'): void {
  const subnetsOf = (configs: readonly IPAMConfig[], of: string) =>
    configs.flatMap(({ subnet }) => {
      const block = subnet === '' ? null : parseCidr(subnet)
      return block ? [{ subnet, block, of }] : []
    })
  const name = spec.annotations?.name ?? ''
  const own = subnetsOf(spec.ipam?.configs ?? [], name)
  if (own.length === 0) return
  const others = view.list('network').flatMap((n) => {
    const configs = n.pendingDelete || n.id === id ? [] : ((n.ipam ?? n.spec?.ipam)?.configs ?? [])
    return subnetsOf(configs, n.spec?.annotations?.name ?? n.id)
  })
  own.forEach((mine, i) => {
    const hit = [...own.slice(0, i), ...others].find((o) => overlaps(o.block, mine.block))
    if (hit)
      throw forbidden(
        'subnetOverlap',
        `Pool overlaps with other one on this address space: subnet ${mine.subnet} of network ${name} overlaps ${hit.subnet} of network ${hit.of}${remedy}`,
        { subnet: mine.subnet, network: hit.of },
      )
  })
}
