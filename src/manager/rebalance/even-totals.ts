import type { Steps } from '../../common/index.js'
import type { Distribution } from './distribution.js'
import type { PlanNode } from './topology.js'

/**
 * Evens the nodes' total numbers of tasks by moves that spread no service worse, always from the fullest node to the
 * emptiest that can take one of its tasks.
 */
export function* evenTotals(nodes: readonly PlanNode[], services: readonly Distribution[]): Steps {
  const servicesOn = nodes.map(() => new Set<Distribution>())
  for (const service of services) {
    for (const node of service.nodes) if (service.count(node) > 0) servicesOn[node.index]!.add(service)
    yield
  }
  const sources = new Set(nodes)
  while (sources.size > 0) {
    let from: PlanNode | null = null
    for (const node of sources) if (from === null || node.total > from.total) from = node
    const move = yield* bestMove(from!, servicesOn[from!.index]!)
    if (move === null) sources.delete(from!)
    else {
      move.service.remove(from!)
      move.service.add(move.to)
      servicesOn[move.to.index]!.add(move.service)
    }
    yield
  }
}

interface Move {
  readonly service: Distribution
  readonly to: PlanNode
  /** By how much the plan's number of moves changes. */
  readonly cost: number
}

function* bestMove(from: PlanNode, services: Iterable<Distribution>): Steps<Move | null> {
  let best: Move | null = null
  for (const service of services) {
    if (!service.canRemove(from)) continue
    const removalCost = service.removalCost(from)
    service.remove(from)
    for (const to of service.nodes) {
      if (to.total >= from.total || (best !== null && to.total > best.to.total)) continue
      if (service.compare(to, from) > 0) continue
      const cost = removalCost + service.additionCost(to)
      if (best !== null && to.total === best.to.total && cost >= best.cost) continue
      if (service.canAdd(to)) best = { service, to, cost }
    }
    service.add(from)
    yield
  }
  return best
}
