import { type Service, type Task, TaskMoveState } from '#proto'
import { hasUnfinishedMove, holdsNode, isWanted } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { AffinityGraph } from '../placement/affinity-graph.js'
import { AVOID_LABEL, STRATEGY_LABEL, serviceName, WITH_LABEL } from '../placement/placement-labels.js'
import { PlacementPolicies, type PlacementPolicy } from '../placement/placement-policies.js'
import { whyNotMovable } from '../rebalance/movable.js'

/** The parts of `service explain` about a service's placement labels and the moves of its tasks. */
export class PlacementExplainer {
  readonly #policy: PlacementPolicy | null
  readonly #nodesByService = new Map<string, ReadonlySet<string>>()

  constructor(
    private readonly view: ReadView,
    private readonly service: Service,
    private readonly nodeName: (id: string) => string,
  ) {
    this.#policy = new PlacementPolicies(() => view).of(service.id)
  }

  remarks(): string[] {
    const policy = this.#policy
    if (policy === null) return []
    const graph = new AffinityGraph((name) => this.view.byName('service', name))
    const cycle = graph.cycle(this.service).map(serviceName)
    const contradiction = graph.contradiction(this.service)
    const names = (ids: readonly string[]): string => ids.map((id) => this.#name(id)).join(', ')
    const where = (id: string): string => {
      const { size } = this.#nodesOf(id)
      return `${this.#name(id)}, which ${size === 0 ? 'has no task on any node' : `is on ${size} node${size === 1 ? '' : 's'}`}`
    }
    return [
      policy.strategy === 'binpack' && `${STRATEGY_LABEL}=binpack: tasks go to the most reserved node that fits`,
      policy.strategy === 'spread' &&
        `${STRATEGY_LABEL}=spread: of the nodes with the fewest of its tasks, the least reserved one is chosen`,
      contradiction,
      cycle.length > 1 && `${WITH_LABEL} is mutual: the services are placed in the order ${cycle.join(', ')}`,
      ...policy.requires.map((id) => `runs only on nodes with ${where(id)}`),
      ...policy.avoids.map((id) => `runs only on nodes without ${where(id)}`),
      ...([WITH_LABEL, AVOID_LABEL] as const).flatMap((label) =>
        graph.missing(this.service, label).map((name) => `${label}: service ${name} does not exist`),
      ),
      policy.requiredBy.length > 0 && `prefers nodes with ${names(policy.requiredBy)} (${WITH_LABEL})`,
      policy.avoidedBy.length > 0 && `prefers nodes without ${names(policy.avoidedBy)} (${AVOID_LABEL})`,
    ].filter((remark) => typeof remark === 'string')
  }

  /** What follows the explanation of a task's state, each part after "; ". */
  suffix(task: Task): string {
    if (!isWanted(task) || !holdsNode(task)) return ''
    const parts = [
      ...(this.#policy?.requires ?? [])
        .filter((id) => !this.#nodesOf(id).has(task.nodeId))
        .map((id) => `the node has no task of ${this.#name(id)}`),
      ...(this.#policy?.avoids ?? [])
        .filter((id) => this.#nodesOf(id).has(task.nodeId))
        .map((id) => `the node has a task of ${this.#name(id)}`),
    ]
    if (parts.length > 0 && !hasUnfinishedMove(task)) {
      const reason = whyNotMovable(this.service)
      parts.push(reason === null ? 'it is moved when another node fits' : `it is not moved: the service ${reason}`)
    }
    const { move } = task
    const target = move === null ? '' : this.nodeName(move.toNodeId)
    if (move?.state === TaskMoveState.TASK_MOVE_QUEUED) parts.push(`waiting to be moved to ${target}`)
    else if (move?.state === TaskMoveState.TASK_MOVE_STARTED) parts.push(`being moved to ${target}`)
    else if (move?.state === TaskMoveState.TASK_MOVE_FAILED) parts.push(`its move to ${target} failed: ${move.error}`)
    return parts.map((part) => `; ${part}`).join('')
  }

  #name(serviceId: string): string {
    return serviceName(this.view.get('service', serviceId) ?? { id: serviceId, spec: null })
  }

  #nodesOf(serviceId: string): ReadonlySet<string> {
    const nodes =
      this.#nodesByService.get(serviceId) ??
      new Set(
        [...this.view.iterateTasksOfService(serviceId)].flatMap((t) => (isWanted(t) && holdsNode(t) ? t.nodeId : [])),
      )
    this.#nodesByService.set(serviceId, nodes)
    return nodes
  }
}
