import type { Service } from '#proto'
import type { Steps } from '../../common/index.js'
import { WITH_STACK_LABEL } from '../../common/rules/stack-affinity-label.js'
import { claimHolders } from '../derived-state/index.js'
import { hostnameOf, type OperationClaim, stackOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { STRATEGY_LABEL, serviceName } from '../placement/placement-labels.js'
import { PlacementPolicies } from '../placement/placement-policies.js'
import { StackAffinity } from '../volume-model/index.js'
import { candidatesOf, describeMove, projectNodes } from './candidates.js'
import type { RebalancePlan, SkippedService } from './contract.js'
import { cancelCycles } from './cycle-canceling.js'
import { Distribution, type Transfer } from './distribution.js'
import { evenTotals } from './even-totals.js'
import { type PlanNode, topologies } from './topology.js'

/** One service's move can make room for another's, by resources or affinity. Planning is repeated this often at most. */
const ROUNDS_MAX = 10

export interface PlanInput {
  readonly view: ReadView
  /** The services whose tasks may move. The tasks of all others count for the nodes' totals. */
  readonly services: readonly Service[]
  readonly maxMoves: number
  readonly isAutomatic: boolean
  readonly nowMs: number
}

/**
 * Plans the moves that even the load. Its goals, in order: each service is spread evenly over its preferences and its
 * eligible nodes; the nodes' totals are even; the moves are few. It is pure.
 */
export function* planRebalance(input: PlanInput): Steps<RebalancePlan> {
  const { view, nowMs } = input
  const policies = new PlacementPolicies(() => view)
  const allServices = view.list('service').map((service) => service.id)
  const projected = yield* projectNodes(view, policies, allServices)
  const nodes = [...projected.nodes.values()].map((info, index): PlanNode => ({ index, info, total: info.totalTasks }))
  const topologyOf = topologies(nodes)
  const depths = policies.depths()
  const depthOf = (serviceId: string): number => depths.get(serviceId) ?? 0

  const stacks = input.services.map(({ spec }): OperationClaim => `stack/${stackOf(spec)}`)
  const deploying = new Set(claimHolders(view, 'rebalance', stacks).map(({ subject }) => subject))
  const affinity = new StackAffinity(view)
  const skipped: SkippedService[] = []
  const distributions = new Map<string, Distribution>()
  for (const service of input.services.toSorted((a, b) => depthOf(a.id) - depthOf(b.id))) {
    const policy = policies.of(service.id)
    const candidates = yield* candidatesOf(view, service, input)
    if (policy?.strategy === 'binpack')
      skipped.push({
        service: serviceName(service),
        reason: `has the label ${STRATEGY_LABEL}=binpack`,
        isTemporary: false,
      })
    else if ('reason' in candidates) skipped.push(candidates)
    else if (affinity.setOf(serviceName(service)))
      skipped.push({
        service: serviceName(service),
        reason: `stays with its stack (${WITH_STACK_LABEL})`,
        isTemporary: false,
      })
    else if (deploying.has(stackOf(service.spec)))
      skipped.push({ service: serviceName(service), reason: 'is being deployed', isTemporary: true })
    else if (candidates.sample !== null) {
      const { sample, tasks } = candidates
      const shared = { nodes, others: distributions, nowMs }
      distributions.set(
        service.id,
        new Distribution({ ...shared, sample, tasks, policy, topology: topologyOf(sample) }),
      )
    }
    yield
  }

  const planned = [...distributions.values()]
  for (let round = 0; round < ROUNDS_MAX; round++) {
    let hasChanged = false
    for (const service of planned) {
      if (yield* service.spread()) hasChanged = true
      yield
    }
    if (round > 0 && !hasChanged) break
    yield* evenTotals(nodes, planned)
    yield* cancelCycles(nodes, planned)
  }

  const transfers: Transfer[] = []
  for (const [serviceId, service] of distributions) {
    const short = service.nodeShortOfResources()
    if (short !== null)
      skipped.push({
        service: serviceName(view.get('service', serviceId)!),
        reason: `cannot be spread further: insufficient resources on ${hostnameOf(short.info.node)}`,
        isTemporary: false,
      })
    yield
  }
  for (const service of planned) for (const transfer of yield* service.transfers()) transfers.push(transfer)
  transfers.sort((a, b) => depthOf(a.task.serviceId) - depthOf(b.task.serviceId) || b.gain - a.gain)
  return {
    moves: transfers.slice(0, input.maxMoves).map(({ task, to }) => describeMove(view, task, to.info.node.id)),
    skipped: skipped.sort((a, b) => (a.service < b.service ? -1 : 1)),
    remaining: Math.max(0, transfers.length - input.maxMoves),
  }
}
