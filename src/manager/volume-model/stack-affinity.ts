// Which services run on one node with a service that watches its host, and which node that is
// (docs/reference/placement.md, "Stack affinity"). Pure.
import { MountType, type Node, Service, type ServiceSpec, StepState, type Volume } from '#proto'
import { isOfProject } from '../../common/rules/listening.js'
import { isOwnLabel, isVirtualHost, WITH_STACK_LABEL } from '../../common/rules/stack-affinity-label.js'
import {
  holdsNode,
  isGlobal,
  isInvalidNode,
  isLostNode,
  isNodeLocalNetwork,
  isWanted,
  matchesConstraints,
  matchesPlatforms,
  networksOf,
  stackOf,
  taskConstraints,
} from '../objects/index.js'
import type { ReadView, StoreEvent } from '../objects/store-contract.js'
import { labelOf, REBALANCE_LABEL, serviceName } from '../placement/placement-labels.js'
import { hasBindData } from './bind-data.js'
import { HOME_LABEL } from './contract.js'
import { findVolume } from './lookup.js'
import { sampleTask, volumeUses } from './uses.js'

/** Services that should run on one node. One that a deploy has yet to create has its name as its id. */
export interface AffinitySet {
  /** The members with the label; only those with a bind mount, if there are any. */
  readonly watchers: readonly Service[]
  readonly members: readonly Service[]
}

/** Counts the tasks that a service has on a node. */
export type TaskCount = (service: Service, node: Node) => number

const isWatcher = (spec: ServiceSpec | null): boolean => labelOf(spec, WITH_STACK_LABEL) === 'true'

/** Tracks whether any service or pending step has the label, so that a swarm without one computes no sets. */
export class WatcherIndex {
  readonly #ids = new Set<string>()

  constructor(view: Pick<ReadView, 'list'>) {
    for (const { id, spec } of [...view.list('service'), ...view.list('deploymentStep')])
      if (isWatcher(spec)) this.#ids.add(id)
  }

  get isEmpty(): boolean {
    return this.#ids.size === 0
  }

  observe(event: StoreEvent): void {
    if (event.kind !== 'service' && event.kind !== 'deploymentStep') return
    if (event.action !== 'remove' && isWatcher(event.object.spec)) this.#ids.add(event.object.id)
    else this.#ids.delete(event.object.id)
  }
}

/** The affinity sets in one view of the store. */
export class StackAffinity {
  readonly #byName = new Map<string, AffinitySet>()

  /** @param planned specifications that replace or add to those of the store */
  constructor(
    private readonly view: ReadView,
    planned: readonly ServiceSpec[] = [],
  ) {
    const steps = view.list('deploymentStep').filter(({ state }) => state === StepState.STEP_PENDING)
    const specs = [...steps.flatMap(({ spec }) => spec ?? []), ...planned]
    const stored = view.list('service')
    if (!specs.some(isWatcher) && !stored.some(({ spec }) => isWatcher(spec))) return
    const services = new Map(stored.filter((s) => !s.pendingDelete).map((s) => [serviceName(s), s]))
    for (const spec of specs) {
      const name = spec.annotations?.name ?? ''
      services.set(name, Service.create({ id: name, ...services.get(name), spec }))
    }
    const candidates = [...services.values()].filter(canJoin)
    for (const stack of new Set(candidates.filter(({ spec }) => isWatcher(spec)).map(({ spec }) => stackOf(spec))))
      this.#add(this.#watchedBy(stack, candidates))
  }

  get sets(): readonly AffinitySet[] {
    return [...new Set(this.#byName.values())]
  }

  /** The set of the first of these services that is in one. */
  setOf(...names: readonly string[]): AffinitySet | undefined {
    return names.map((name) => this.#byName.get(name)).find((set) => set !== undefined)
  }

  /**
   * Returns the nodes on which the set should run: those that can run most of its watchers, then most of their stacks,
   * then most of its members. Among these, the node with the tasks wins. There are several only while it has no tasks.
   */
  bestNodes(set: AffinitySet, count: TaskCount = this.#taskCount): Node[] {
    const stacks = new Set(set.watchers.map(({ spec }) => stackOf(spec)))
    const own = set.members.filter(({ spec }) => stacks.has(stackOf(spec)))
    const accepts = new Map(set.members.map((service) => [service, this.nodeFilter(service)]))
    const canRun: TaskCount = (service, node) => Number(accepts.get(service)!(node))
    const criteria: [readonly Service[], TaskCount][] = [
      [set.watchers, canRun],
      [own, canRun],
      [set.members, canRun],
      [set.watchers, count],
      [set.members, count],
    ]
    let nodes = this.view.list('node').filter((node) => !isInvalidNode(node))
    for (const [services, value] of criteria) {
      const scores = nodes.map((node) => services.reduce((sum, service) => sum + value(service, node), 0))
      const best = Math.max(...scores)
      nodes = nodes.filter((_, i) => scores[i] === best)
    }
    return nodes
  }

  /** Returns a test for the nodes that the service's constraints and data allow. Volumes on `failedNodeId` fail over. */
  nodeFilter(service: Service, failedNodeId = ''): (node: Node) => boolean {
    const task = sampleTask(service)
    const homes = this.homedVolumes(service).map(({ home, standby }) =>
      home === failedNodeId || isLostNode(this.view.get('node', home)) ? standby?.nodeId : home,
    )
    const isFixed =
      homes.length === 0 &&
      (labelOf(service.spec, REBALANCE_LABEL) === 'false' ||
        hasBindData(task.spec) ||
        volumeUses(task).some(({ labels }) => labels[HOME_LABEL] !== 'none'))
    const present = isFixed ? this.#nodeIdsOf(service) : []
    return (node) =>
      homes.every((id) => id === node.id) &&
      (present.length === 0 || present.includes(node.id)) &&
      matchesConstraints(taskConstraints(task), node) &&
      matchesPlatforms(task.spec?.placement?.platforms ?? [], node)
  }

  /** The service's volumes that have a home. A member of a group is represented by the group. */
  homedVolumes(service: Service): Volume[] {
    const volumes = volumeUses(sampleTask(service)).flatMap(
      ({ name, group }) => findVolume(this.view, name) ?? findVolume(this.view, group ?? '') ?? [],
    )
    return [...new Set(volumes)].filter(({ home }) => home !== '')
  }

  readonly #nodeIds = new Map<string, readonly string[]>()
  readonly #taskCount: TaskCount = (service, node) => this.#nodeIdsOf(service).filter((id) => id === node.id).length

  /** The node of each task of the service. */
  #nodeIdsOf({ id }: Service): readonly string[] {
    if (!this.#nodeIds.has(id)) {
      const tasks = this.view.tasksOfService(id).filter((task) => isWanted(task) && holdsNode(task))
      this.#nodeIds.set(
        id,
        tasks.map(({ nodeId }) => nodeId),
      )
    }
    return this.#nodeIds.get(id)!
  }

  /** A stack's services, and those of other projects that a proxy would find on the stack's networks. */
  #watchedBy(stack: string, services: readonly Service[]): Service[] {
    const networkIds = ({ spec }: Service): string[] =>
      networksOf(spec).flatMap(({ target }) =>
        isNodeLocalNetwork(target) ? [] : (this.view.byName('network', target)?.id ?? target),
      )
    const own = services.filter(({ spec }) => stackOf(spec) === stack)
    const networks = new Set(own.some(mountsHost) ? own.flatMap(networkIds) : [])
    return services.filter(
      (service) =>
        stackOf(service.spec) === stack ||
        (isDiscoverable(service) && networkIds(service).some((id) => networks.has(id))),
    )
  }

  /** Adds a set, and merges it with those that have one of its services. */
  #add(services: readonly Service[]): void {
    const overlapping = new Set(services.flatMap((service) => this.#byName.get(serviceName(service)) ?? []))
    const members = [...new Set([...services, ...[...overlapping].flatMap((set) => set.members)])]
    const watchers = members.some(mountsHost)
      ? members.filter(mountsHost)
      : members.filter(({ spec }) => isWatcher(spec))
    const set = { members, watchers }
    for (const member of members) this.#byName.set(serviceName(member), set)
  }
}

/** False for a service outside all stacks, and for one that asks to be spread over the nodes. */
function canJoin(service: Service): boolean {
  const { spec } = service
  if (isGlobal(service) || stackOf(spec) === '' || labelOf(spec, WITH_STACK_LABEL) === 'false') return false
  return isWatcher(spec) || !(spec?.task?.placement?.preferences.length || spec?.task?.placement?.maxReplicas)
}

/** Whether a service has the label and a bind mount. Any deployer may set the label, so that alone must not move other stacks. */
const mountsHost = ({ spec }: Service): boolean =>
  isWatcher(spec) && (spec?.task?.container?.mounts.some(({ type }) => type === MountType.BIND) ?? false)

function isDiscoverable({ spec }: Service): boolean {
  const { labels = {}, env = [] } = spec?.task?.container ?? {}
  return isOfProject(spec?.task) && (Object.keys(labels).some(isOwnLabel) || env.some(isVirtualHost))
}

/** Returns how many services of the volume's set could run on a node after a failover to it. */
export function affinityAfterFailover(
  view: ReadView,
  volume: Volume,
  users: readonly string[],
): (node: Node) => number {
  const affinity = new StackAffinity(view)
  const filters = (affinity.setOf(...users)?.members ?? [])
    .filter((service) => !users.includes(serviceName(service)))
    .map((service) => affinity.nodeFilter(service, volume.home))
  return (node) => filters.filter((accepts) => accepts(node)).length
}
