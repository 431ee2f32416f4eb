// The overlay network between gateways and tasks, and the gateways' addresses on it.
import { hash } from 'node:crypto'
import {
  Annotations,
  Driver,
  IPAMConfig,
  IPAMOptions,
  Network,
  NetworkAttachmentConfig,
  NetworkAttachmentSpec,
  NetworkSpec,
  Task,
  TaskSpec,
  TaskState,
  TaskStatus,
} from '#proto'
import { conflict, invalid, newObjectId } from '../../common/index.js'
import { addressAt, formatCidr, parseCidr, sizeOf } from '../../common/ip.js'
import { GATEWAY_NAME, gatewayRanges } from '../../common/rules/gateway.js'
import { parseRoutes, routesOf } from '../ipam/host-routes.js'
import { SubnetPool } from '../ipam/subnet-pool.js'
import { gatewayNetwork, isGatewayAttachment, isTerminal, isWanted } from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { isGatewayNode } from './gateway-nodes.js'
import { quoted } from './labels.js'
import { SUBNET_PREFIXES } from './options.js'

/** Offset 1 is the address of the network's bridge. */
const FIRST_GATEWAY_OFFSET = 2
const SUBNET_PREFIX_MIN = 12

const subnetOf = (network: Network): string => (network.ipam ?? network.spec?.ipam)?.configs[0]?.subnet ?? ''

/** Creates the gateway network unless it exists. `subnet`: "" to choose one. @throws conflict, invalid */
export function ensureGatewayNetwork(tx: Transaction, subnet = ''): void {
  const present = gatewayNetwork(tx)
  if (present && subnet !== '' && subnet !== subnetOf(present))
    throw conflict(
      'gatewayNetworkExists',
      `network ${GATEWAY_NAME} has subnet ${subnetOf(present)}: to change it, disable the gateway, remove all domains, and run: shoal network rm ${GATEWAY_NAME}`,
    )
  if (present) return
  if (tx.byName('network', GATEWAY_NAME))
    throw conflict('nameInUse', `the gateway needs the network name ${GATEWAY_NAME}: remove the network that has it`)
  const chosen = subnet === '' ? chooseSubnet(tx) : checkSubnet(tx, subnet)
  const spec = NetworkSpec.create({
    annotations: Annotations.create({ name: GATEWAY_NAME }),
    driverConfig: Driver.create({ name: 'overlay' }),
    // So that a domain does not give a task on internal networks a route to the outside.
    internal: true,
    gateway: true,
    ipam: IPAMOptions.create({
      driver: Driver.create({ name: 'default' }),
      configs: [IPAMConfig.create({ subnet: chosen, range: formatCidr(gatewayRanges(chosen).tasks) })],
    }),
  })
  tx.create('network', Network.create({ id: newObjectId(), spec }))
}

function usedSubnets(view: ReadView): SubnetPool {
  const pool = new SubnetPool()
  for (const n of view.list('network')) for (const c of (n.ipam ?? n.spec?.ipam)?.configs ?? []) pool.use(c.subnet)
  return pool
}

function chooseSubnet(view: ReadView): string {
  const pools = view.cluster()?.defaultAddressPool ?? []
  const routes = parseRoutes(view.list('node').flatMap(routesOf))
  const used = usedSubnets(view)
  for (const prefix of SUBNET_PREFIXES) {
    // Most of a small pool is left to the other networks.
    const large = pools.filter((pool) => (parseCidr(pool)?.prefix ?? 32) <= prefix - 2)
    used.configure(pools.length > 0 ? large : ['10.0.0.0/8'], prefix)
    const subnet = used.allocate(routes)
    if (subnet) return subnet
  }
  throw conflict(
    'noFreeSubnet',
    `the default address pools have no room for network ${GATEWAY_NAME}: choose a subnet with: shoal gateway enable --subnet CIDR`,
  )
}

function checkSubnet(view: ReadView, subnet: string): string {
  const cidr = parseCidr(subnet)
  const prefixMax = SUBNET_PREFIXES.at(-1)!
  if (cidr?.bits !== 32 || cidr.prefix < SUBNET_PREFIX_MIN || cidr.prefix > prefixMax || formatCidr(cidr) !== subnet)
    throw invalid(
      'badSubnet',
      `invalid subnet ${quoted(subnet)}: use an IPv4 network of /${SUBNET_PREFIX_MIN} to /${prefixMax}, such as 10.200.0.0/20`,
    )
  if (!usedSubnets(view).isFree(subnet))
    throw conflict('subnetOverlap', `subnet ${subnet} overlaps another network of the cluster: choose another`)
  return subnet
}

/** The attachment that holds the address of the node's gateway; null if it has none. */
export const gatewayAttachment = (view: ReadView, nodeId: string): Task | null =>
  view.tasksOfNode(nodeId).find((t) => isGatewayAttachment(t) && isLive(t)) ?? null

const isLive = (task: Task): boolean => isWanted(task) && !isTerminal(task)

/**
 * Gives each gateway node one attachment to the network, and removes all others. As for a standalone container, the
 * attachment makes the node a member of the network, and is not affected by a drain.
 */
export function reconcileAttachments(tx: Transaction): void {
  const network = gatewayNetwork(tx)
  if (!network) return
  const missing = new Set(tx.list('node').flatMap((n) => (isGatewayNode(tx, n) ? [n.id] : [])))
  const taken = new Set<string | undefined>()
  for (const task of tx.tasksUsingNetwork(network.id).filter(isGatewayAttachment)) {
    taken.add(task.spec?.networks[0]?.addresses[0])
    if (!isLive(task) || !missing.delete(task.nodeId)) tx.remove('task', task.id)
  }
  const { gateways } = gatewayRanges(subnetOf(network))
  let offset = FIRST_GATEWAY_OFFSET
  for (const nodeId of missing) {
    while (taken.has(addressAt(gateways, offset))) offset++
    if (offset >= sizeOf(gateways)) return
    const addresses = [addressAt(gateways, offset++)]
    // The node replaces its container without the managers, so this only identifies the endpoint.
    const containerId = hash('sha256', `${GATEWAY_NAME} ${nodeId}`)
    tx.create(
      'task',
      Task.create({
        id: newObjectId(),
        nodeId,
        annotations: Annotations.create({ name: GATEWAY_NAME }),
        spec: TaskSpec.create({
          attachment: NetworkAttachmentSpec.create({ containerId, gateway: true }),
          networks: [NetworkAttachmentConfig.create({ target: network.id, addresses })],
        }),
        status: TaskStatus.create({ timestamp: tx.now, state: TaskState.TASK_NEW, message: 'created' }),
        desiredState: TaskState.TASK_RUNNING,
      }),
    )
  }
}
