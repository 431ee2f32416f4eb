// What `shoal service trace` expects of each network, by a manager's replica of the store. Pure.
import { type Network, type Node, NodeState, type Service, type Task, TaskState } from '#proto'
import { type ProbeRequestJson, TRACED_TASKS_MAX } from '../../common/api/service-trace.js'
import { isV6 } from '../../common/ip.js'
import {
  hostnameOf,
  isTerminal,
  isWanted,
  networksOf,
  ownerOf,
  type ReadView,
  specName,
  stackOf,
  stateOf,
} from '../../manager/index.js'

/** A place from which to send queries and probes. */
export interface Source {
  readonly node: Node
  /** Null on the ingress network, whose clients come through the host. */
  readonly task: Task | null
}

/** A service on one of its networks. */
export interface NetworkPlan {
  readonly network: Network
  /** Empty if the service has none there that clients use. */
  readonly virtualIp: string
  /** The tasks that have not ended, by slot. Those that are to run come first. */
  readonly tasks: readonly Task[]
}

/** The service's overlay networks. The ingress network is the last. */
export function overlaysOf(view: ReadView, service: Service): Network[] {
  const ids = [
    ...networksOf(service.spec).map((n) => n.target),
    ...(service.endpoint?.virtualIps ?? []).map((v) => v.networkId),
  ]
  return [...new Set(ids)]
    .flatMap((id) => view.get('network', id) ?? [])
    .filter(({ spec }) => !spec?.gateway && (spec?.driverConfig?.name || 'overlay') === 'overlay')
}

export function planNetwork(view: ReadView, service: Service, network: Network): NetworkPlan {
  const virtual = service.endpoint?.virtualIps.find((v) => v.networkId === network.id && !network.spec?.ingress)
  const tasks = view
    .tasksOfService(service.id)
    .filter((task) => !isTerminal(task))
    .sort(
      (a, b) =>
        +isWanted(b) - +isWanted(a) || a.slot - b.slot || nodeNameOf(view, a).localeCompare(nodeNameOf(view, b)),
    )
  return { network, virtualIp: withoutPrefix(virtual?.address || virtual?.ipv6Address), tasks }
}

export function nodeNameOf(view: ReadView, { nodeId }: Task): string {
  const node = view.get('node', nodeId)
  return node ? hostnameOf(node) : nodeId
}

const withoutPrefix = (cidr = ''): string => cidr.split('/')[0]!

/** The task's IPv4 address on the network, or else that of IPv6; empty if it has none. */
export function addressOf(task: Task, network: Network): string {
  const addresses = task.networks.find((a) => a.network?.id === network.id)?.addresses ?? []
  return withoutPrefix(addresses.find((address) => !isV6(address)) ?? addresses[0])
}

export interface SourceOptions {
  readonly selfId: string
  /** Without a leader, this manager may reach no other node. */
  readonly hasLeader: boolean
  /** Whether the caller may see a task, and so send from its container. */
  readonly mayUse: (task: Task) => boolean
}

/**
 * One source for each node that has any, the best first: this manager, then the nodes that are ready. A service's only
 * task comes after other containers, since it would probe only itself. On a node, a client in the service's stack is
 * best, since it sees the service's aliases.
 */
export function sourcesOf(
  view: ReadView,
  service: Service,
  { network, tasks }: NetworkPlan,
  { selfId, hasLeader, mayUse }: SourceOptions,
): Source[] {
  const taskRank = (task: Task): number =>
    (isWanted(task) ? 0 : 4) + (isInStackOf(view, service, task) ? 0 : 2) + (task.serviceId === service.id ? 1 : 0)
  const rank = ({ node, task }: Source): number => {
    const isSelf = node.id === selfId
    if (isSelf && !hasLeader) return 0
    const isReady = isSelf || node.status?.state === NodeState.NODE_READY
    return (isReady ? 0 : 4) + (tasks.length === 1 && task === tasks[0] ? 2 : 0) + (isSelf ? 0 : 1)
  }
  const running = (): Task[] =>
    view
      .tasksUsingNetwork(network.id)
      .filter((task) => stateOf(task) === TaskState.TASK_RUNNING && addressOf(task, network) !== '' && mayUse(task))
  const tasksByNode = Map.groupBy(network.spec?.ingress ? [] : running(), (task) => task.nodeId)
  return view
    .list('node')
    .flatMap((node): Source[] => {
      const task = tasksByNode.get(node.id)?.reduce((best, next) => (taskRank(next) < taskRank(best) ? next : best))
      return task || network.spec?.ingress ? [{ node, task: task ?? null }] : []
    })
    .sort((a, b) => rank(a) - rank(b) || hostnameOf(a.node).localeCompare(hostnameOf(b.node)))
}

const isInStackOf = (view: ReadView, service: Service, task: Task): boolean =>
  ownerOf(view, 'task', task) === stackOf(service.spec)

/** The tasks that get a probe. One that is starting may have no container yet. */
export const probedTasks = ({ network, tasks }: NetworkPlan): Task[] =>
  tasks
    .filter((task) => stateOf(task) === TaskState.TASK_RUNNING && addressOf(task, network) !== '')
    .slice(0, TRACED_TASKS_MAX)

/** The most aliases that are queried. */
const ALIASES_MAX = 10

export function probeRequest(view: ReadView, service: Service, plan: NetworkPlan, { task }: Source): ProbeRequestJson {
  const { network, virtualIp } = plan
  const name = specName(service.spec)
  // In another stack, an alias may stand for that stack's own service.
  const attachment = networksOf(service.spec).find((n) => n.target === network.id)
  const aliases = task && isInStackOf(view, service, task) ? (attachment?.aliases ?? []) : []
  return {
    NetworkID: network.id,
    From: task ? addressOf(task, network) : '',
    Names: task ? [...new Set([name, ...aliases.slice(0, ALIASES_MAX), `tasks.${name}`])] : [],
    VirtualIP: virtualIp,
    Addresses: probedTasks(plan).map((probed) => addressOf(probed, network)),
  }
}
