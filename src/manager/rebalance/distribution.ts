import type { Task } from '#proto'
import type { Steps } from '../../common/index.js'
import { NODE_TASKS_MAX } from '../objects/index.js'
import type { PlacementPolicy } from '../placement/placement-policies.js'
import { addResources, fits, type Reservation, reservationsOf, subtractResources } from '../placement/resources.js'
import type { PlanNode, Topology } from './topology.js'

export interface DistributionInput {
  readonly sample: Task
  /** The tasks that may be moved. */
  readonly tasks: readonly Task[]
  readonly topology: Topology
  readonly nodes: readonly PlanNode[]
  readonly policy: PlacementPolicy | null
  /** The distributions of all planned services, by service id. */
  readonly others: ReadonlyMap<string, Distribution>
  readonly nowMs: number
}

/** One move of a plan. */
export interface Transfer {
  readonly task: Task
  readonly to: PlanNode
  /** How many more tasks of the service the source had than the target. It never rises within a service. */
  readonly gain: number
}

/**
 * How many tasks of one service each node has in a plan. What a leaving task frees is not given to another one, so the
 * moves of different services can run in any order, and any of them can fail.
 */
export class Distribution {
  readonly #counts: Int32Array
  readonly #groupCounts: Int32Array
  readonly #movable = new Map<string, Task[]>()
  readonly #reservation: Reservation

  constructor(private readonly input: DistributionInput) {
    this.#counts = new Int32Array(input.nodes.length)
    this.#groupCounts = new Int32Array(input.topology.groupCount)
    this.#reservation = reservationsOf(input.sample)
    for (const node of input.nodes) {
      const count = this.#original(node)
      if (count > 0) this.#count(node, count)
    }
    for (const task of input.tasks) this.#movable.getOrInsert(task.nodeId, []).push(task)
  }

  /** The eligible nodes. */
  get nodes(): readonly PlanNode[] {
    return this.input.topology.nodes
  }

  count(node: PlanNode): number {
    return this.#counts[node.index]!
  }

  groupsOf(node: PlanNode): readonly number[] {
    return this.input.topology.groups[node.index] ?? []
  }

  /** The service's tasks in each group of the node, and then on the node. */
  loads(node: PlanNode): number[] {
    return [...this.groupsOf(node).map((group) => this.#groupCounts[group]!), this.count(node)]
  }

  /** Compares the `loads` of two eligible nodes: negative if one more task on `a` spreads the service better. */
  compare(a: PlanNode, b: PlanNode): number {
    const { groups } = this.input.topology
    const ofA = groups[a.index]!
    const ofB = groups[b.index]!
    for (let i = 0; i < ofA.length; i++) {
      const difference = this.#groupCounts[ofA[i]!]! - this.#groupCounts[ofB[i]!]!
      if (difference !== 0) return difference
    }
    return this.count(a) - this.count(b)
  }

  /** By how much the number of moves changes if a task goes from one node to the other: `removalCost + additionCost`. */
  removalCost(node: PlanNode): number {
    return this.count(node) > this.#original(node) ? -1 : 0
  }

  additionCost(node: PlanNode): number {
    return this.count(node) >= this.#original(node) ? 1 : 0
  }

  canRemove(node: PlanNode): boolean {
    const count = this.count(node)
    if (count === 0 || this.input.topology.groups[node.index] === undefined) return false
    if (count <= this.#original(node) - (this.#movable.get(node.info.node.id)?.length ?? 0)) return false
    return count > 1 || !this.input.policy?.requiredBy.some((id) => this.#isEverOn(id, node))
  }

  /** The node has to be eligible. */
  canAdd(node: PlanNode): boolean {
    return this.additionCost(node) === 0 || (this.#isAllowed(node) && fits(this.#reservation, node.info.available))
  }

  add(node: PlanNode): void {
    if (this.additionCost(node) > 0) subtractResources(node.info.available, this.#reservation)
    this.#count(node, 1)
    node.total++
  }

  remove(node: PlanNode): void {
    if (this.removalCost(node) < 0) addResources(node.info.available, this.#reservation)
    this.#count(node, -1)
    node.total--
  }

  /**
   * Spreads the service as evenly as possible, with the fewest changes. The cost is convex, so it is optimal to take all
   * tasks off and put each on the best node. Returns whether anything has changed.
   */
  *spread(): Steps<boolean> {
    if (this.#groupCounts.length === 0 && this.#isWithinOne()) return false
    const previous = this.#counts.slice()
    let left = 0
    for (const node of this.nodes) for (; this.canRemove(node); left++) this.remove(node)
    const isChange = (node: PlanNode): number => (this.count(node) >= previous[node.index]! ? 1 : 0)
    const isBetter = (a: PlanNode, b: PlanNode): boolean =>
      (this.compare(a, b) || isChange(a) - isChange(b) || a.total - b.total) < 0
    for (; left > 0; left--) {
      let best: PlanNode | null = null
      for (const node of this.nodes)
        if ((best === null || isBetter(node, best)) && (isChange(node) === 0 || this.canAdd(node))) best = node
      this.add(best!)
      yield
    }
    return previous.some((count, i) => count !== this.#counts[i])
  }

  /** A node that lacks only the resources to take a task that would spread the service better; null if there is none. */
  nodeShortOfResources(): PlanNode | null {
    const source = this.#extreme(
      this.nodes.filter((node) => this.canRemove(node)),
      1,
    )
    if (source === null) return null
    this.remove(source)
    const target = this.nodes.find((n) => this.compare(n, source) < 0 && this.#isAllowed(n) && !this.canAdd(n))
    this.add(source)
    return target ?? null
  }

  /** The moves that lead to this distribution, each from the fullest node that is left to the emptiest. Call it last. */
  *transfers(): Steps<Transfer[]> {
    const planned = this.#counts.slice()
    const changed = this.nodes.filter((node) => this.count(node) !== this.#original(node))
    for (const node of changed) this.#count(node, this.#original(node) - this.count(node))
    const transfers: Transfer[] = []
    for (let gain = Number.POSITIVE_INFINITY; ;) {
      const sources = changed.filter((node) => this.count(node) > planned[node.index]!)
      const from = this.#extreme(sources, 1)
      if (from === null) return transfers
      this.#count(from, -1)
      const targets = changed.filter((node) => this.count(node) < planned[node.index]!)
      const to = this.#extreme(targets, -1)!
      gain = Math.min(gain, this.count(from) + 1 - this.count(to))
      this.#count(to, 1)
      transfers.push({ task: this.#movable.get(from.info.node.id)!.pop()!, to, gain })
      yield
    }
  }

  /** Whether no task can go to a node that has two fewer than its own. Without preferences, that is as even as can be. */
  #isWithinOne(): boolean {
    let most = 0
    for (const node of this.nodes) if (this.count(node) > most && this.canRemove(node)) most = this.count(node)
    return !this.nodes.some((node) => this.count(node) < most - 1 && this.canAdd(node))
  }

  /** The fullest (1) or emptiest (-1) of the nodes. */
  #extreme(nodes: readonly PlanNode[], sign: 1 | -1): PlanNode | null {
    let found: PlanNode | null = null
    for (const node of nodes) if (found === null || this.compare(node, found) * sign > 0) found = node
    return found
  }

  /** Whether the node may get one more task than it has now, apart from resources. */
  #isAllowed(node: PlanNode): boolean {
    const { sample, policy, nowMs } = this.input
    const limit = sample.spec?.placement?.maxReplicas || Number.POSITIVE_INFINITY
    if (this.count(node) >= limit || node.total >= NODE_TASKS_MAX || node.info.isFailing(sample, nowMs)) return false
    return (
      policy === null ||
      (policy.admits(node.info) &&
        policy.requires.every((id) => this.#plannedCount(id, node) > 0) &&
        !policy.avoids.some((id) => this.#isEverOn(id, node)) &&
        !policy.avoidedBy.some((id) => this.#isEverOn(id, node)))
    )
  }

  #plannedCount(serviceId: string, node: PlanNode): number {
    return this.input.others.get(serviceId)?.count(node) ?? node.info.tasksOfService(serviceId)
  }

  /** Whether the other service has a task on the node before or after the plan. */
  #isEverOn(serviceId: string, node: PlanNode): boolean {
    return node.info.tasksOfService(serviceId) > 0 || this.#plannedCount(serviceId, node) > 0
  }

  #original(node: PlanNode): number {
    return node.info.tasksOfService(this.input.sample.serviceId)
  }

  #count(node: PlanNode, by: number): void {
    this.#counts[node.index] = this.count(node) + by
    for (const group of this.groupsOf(node)) this.#groupCounts[group] = this.#groupCounts[group]! + by
  }
}
