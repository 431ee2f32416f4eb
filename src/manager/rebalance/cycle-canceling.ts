import type { Steps } from '../../common/index.js'
import type { Distribution } from './distribution.js'
import type { PlanNode } from './topology.js'

/** Above this many pairs of a service and an eligible node, the graph is not built, and the greedy plan stands. */
const PAIRS_MAX = 250_000
/** How many arcs are relaxed at most. Building the graph counts as ten relaxations for each pair. */
const RELAXATIONS_MAX = 100_000_000
const ARCS_PER_STEP = 4096

/**
 * The residual graph of a minimum-cost flow. Its vertices are the nodes by index, then the sink, then the exchanges.
 * An exchange belongs to one service. It joins nodes that can give up a task to nodes that can take one, such that the
 * service is spread equally well afterwards.
 */
interface Graph {
  readonly tails: number[]
  readonly heads: number[]
  readonly costs: number[]
  /** The service of each exchange. */
  readonly exchanges: Distribution[]
}

/**
 * Makes a plan optimal in which each service is spread evenly: first in the nodes' totals (their sum of squares), then
 * in the number of moves. A flow has the least cost when its residual graph has no negative cycle, so this applies such
 * cycles until none is left. Each is a chain of moves, which single moves cannot find.
 */
export function* cancelCycles(nodes: readonly PlanNode[], services: readonly Distribution[]): Steps {
  const pairs = services.reduce((sum, service) => sum + service.nodes.length, 0)
  if (pairs > PAIRS_MAX) return
  const budget = { left: RELAXATIONS_MAX }
  for (;;) {
    budget.left -= 10 * pairs
    const graph = yield* residualGraph(nodes, services)
    const cycle = yield* negativeCycle(graph, nodes.length + 1 + graph.exchanges.length, budget)
    if (cycle === null || !applyCycle(cycle, nodes, graph)) return
  }
}

function* residualGraph(nodes: readonly PlanNode[], services: readonly Distribution[]): Steps<Graph> {
  const graph: Graph = { tails: [], heads: [], costs: [], exchanges: [] }
  const arc = (tail: number, head: number, cost: number): void => {
    graph.tails.push(tail)
    graph.heads.push(head)
    graph.costs.push(cost)
  }
  const sink = nodes.length
  // A cycle has at most one move for each node, so the totals outweigh the moves.
  const weight = nodes.length + 1
  for (const node of nodes) arc(sink, node.index, -weight * (node.total - 1))
  for (const service of services) {
    const exchanges = new Map<string, number>()
    for (const node of service.nodes) {
      if (!service.canRemove(node)) continue
      for (const key of exchangeKeys(service, node, -1)) {
        if (!exchanges.has(key)) exchanges.set(key, sink + graph.exchanges.push(service))
        arc(node.index, exchanges.get(key)!, service.removalCost(node))
      }
    }
    for (const node of service.nodes) {
      for (const key of exchangeKeys(service, node, 0))
        if (exchanges.has(key) && service.canAdd(node)) arc(exchanges.get(key)!, node.index, service.additionCost(node))
      yield
    }
  }
  for (const node of nodes) arc(node.index, sink, weight * node.total)
  return graph
}

/**
 * A move within a group leaves the spread as it is if, at each level below that group, the target has as many tasks as
 * the source without the moved one. So there is one key for each group of the node, and one for all nodes.
 */
function exchangeKeys(service: Distribution, node: PlanNode, offset: number): string[] {
  const loads = service.loads(node).map((load) => load + offset)
  return [-1, ...service.groupsOf(node)].map((group, level) => `${group}/${loads.slice(level).join()}`)
}

/** Bellman-Ford from all vertices at once. Returns the vertices of a negative cycle in order; null if it finds none. */
function* negativeCycle(graph: Graph, size: number, budget: { left: number }): Steps<number[] | null> {
  const { tails, heads, costs } = graph
  const distances = new Float64Array(size)
  const parents = new Int32Array(size).fill(-1)
  for (let isRelaxed = true; isRelaxed && budget.left > 0; budget.left -= tails.length) {
    isRelaxed = false
    for (let i = 0; i < tails.length; i++) {
      if (i % ARCS_PER_STEP === 0) yield
      const distance = distances[tails[i]!]! + costs[i]!
      if (distance >= distances[heads[i]!]!) continue
      distances[heads[i]!] = distance
      parents[heads[i]!] = tails[i]!
      isRelaxed = true
    }
    const cycle = cycleOf(parents)
    if (cycle !== null) return cycle
  }
  return null
}

/** A cycle among the parent pointers, which Bellman-Ford only makes if it is negative. */
function cycleOf(parents: Int32Array): number[] | null {
  const visitedFrom = new Int32Array(parents.length).fill(-1)
  for (let start = 0; start < parents.length; start++) {
    let vertex = start
    for (; vertex >= 0 && visitedFrom[vertex] === -1; vertex = parents[vertex]!) visitedFrom[vertex] = start
    if (vertex < 0 || visitedFrom[vertex] !== start) continue
    const cycle = [vertex]
    for (let next = parents[vertex]!; next !== vertex; next = parents[next]!) cycle.push(next)
    return cycle.reverse()
  }
  return null
}

/** Returns false, and changes nothing, if the moves exclude each other. Affinity between their services can do that. */
function applyCycle(cycle: readonly number[], nodes: readonly PlanNode[], { exchanges }: Graph): boolean {
  const undo: (() => void)[] = []
  for (const [i, vertex] of cycle.entries()) {
    if (vertex <= nodes.length) continue
    const service = exchanges[vertex - nodes.length - 1]!
    const from = nodes[cycle.at(i - 1)!]!
    const to = nodes[cycle[(i + 1) % cycle.length]!]!
    const canRemove = service.canRemove(from)
    service.remove(from)
    const isValid = canRemove && service.canAdd(to) && service.compare(to, from) <= 0
    service.add(to)
    undo.unshift(() => {
      service.remove(to)
      service.add(from)
    })
    if (isValid) continue
    for (const step of undo) step()
    return false
  }
  return true
}
