import type { Service } from '#proto'
import { holdsNode, isGlobal } from '../objects/index.js'
import type { ReadView, StoreEvent } from '../objects/store-contract.js'
import { admits, affinityFilter, antiAffinityFilter } from './affinity-filters.js'
import { AffinityGraph, candidateNames, type Member } from './affinity-graph.js'
import type { Filter } from './filters.js'
import type { NodeInfo } from './node-info.js'
import {
  AVOID_LABEL,
  hasPlacementLabels,
  namesIn,
  type Strategy,
  serviceName,
  strategyOf,
  WITH_LABEL,
} from './placement-labels.js'

/** What the labels of a service, and those of others that name it, mean for its tasks. All lists have service ids. */
export interface PlacementPolicy {
  strategy: Strategy | null
  /** Its tasks need a task of each of these on their node. This relation has no cycles. */
  readonly requires: string[]
  /** Its tasks need a node without tasks of these. */
  readonly avoids: string[]
  readonly requiredBy: string[]
  readonly avoidedBy: string[]
  /** The filters for `requires` and `avoids`. */
  readonly filters: Filter[]
  /** Whether these filters can accept the node, whatever tasks it has. */
  admits: (node: NodeInfo) => boolean
}

interface Resolved {
  readonly policies: ReadonlyMap<string, PlacementPolicy>
  /** The names, in lower case, of all services that a label may refer to. */
  readonly names: ReadonlySet<string>
}

/**
 * The placement policies of all services. They come from the services' current labels, not from the copies in tasks, so
 * a changed label applies to tasks that exist already. Without any such label a look-up is one comparison.
 */
export class PlacementPolicies {
  readonly #labelled = new Map<string, Service>()
  #resolved: Resolved | null = null

  constructor(private readonly view: () => Pick<ReadView, 'list' | 'byName'>) {
    for (const service of view().list('service')) if (isLabelled(service)) this.#labelled.set(service.id, service)
  }

  /** Null if no label concerns the service. */
  of(serviceId: string): PlacementPolicy | null {
    return this.#labelled.size === 0 ? null : (this.#resolve().policies.get(serviceId) ?? null)
  }

  /** The policies by service id. */
  all(): ReadonlyMap<string, PlacementPolicy> {
    return this.#resolve().policies
  }

  /** The length of the longest chain of services that this one requires. Those with a lower number are placed first. */
  depths(): ReadonlyMap<string, number> {
    const depths = new Map<string, number>()
    const depthOf = (id: string): number =>
      depths.getOrInsertComputed(id, () =>
        Math.max(0, ...(this.of(id)?.requires ?? []).map((other) => depthOf(other) + 1)),
      )
    for (const id of this.all().keys()) depthOf(id)
    return depths
  }

  /** Follows a change of the store. Returns whether a policy has changed, or a required service got a task on a node. */
  observe(event: StoreEvent): boolean {
    if (event.kind === 'task')
      return (
        (this.of(event.object.serviceId)?.requiredBy.length ?? 0) > 0 &&
        event.action === 'update' &&
        holdsNode(event.object) &&
        !holdsNode(event.old)
      )
    if (event.kind !== 'service') return false
    const { object: service, old } = event
    const isSame =
      old?.specVersion?.index === service.specVersion?.index && old?.pendingDelete === service.pendingDelete
    if (event.action === 'update' && isSame) return false
    const wasLabelled = this.#labelled.delete(service.id)
    if (event.action !== 'remove' && isLabelled(service)) this.#labelled.set(service.id, service)
    else if (!wasLabelled && !this.#resolve().names.has(serviceName(service).toLowerCase())) return false
    this.#resolved = null
    return true
  }

  #resolve(): Resolved {
    this.#resolved ??= resolvePolicies([...this.#labelled.values()], this.view())
    return this.#resolved
  }
}

const isLabelled = (service: Service): boolean =>
  hasPlacementLabels(service.spec) && !service.pendingDelete && !isGlobal(service)

function resolvePolicies(services: readonly Service[], view: Pick<ReadView, 'byName'>): Resolved {
  const graph = new AffinityGraph((name) => view.byName('service', name))
  const policies = new Map<string, PlacementPolicy>()
  const names = new Set<string>()
  const policyOf = ({ id }: Member): PlacementPolicy => policies.getOrInsertComputed(id, () => emptyPolicy())
  for (const service of services) {
    for (const name of [...namesIn(service.spec, WITH_LABEL), ...namesIn(service.spec, AVOID_LABEL)])
      for (const candidate of candidateNames(service, name)) names.add(candidate.toLowerCase())
    // The services of a cycle end up on the same nodes, so each one obeys the rules of all.
    const cycle = graph.cycle(service)
    const position = cycle.findIndex((member) => member.id === service.id)
    const outside = cycle.flatMap((m) => graph.targets(m, WITH_LABEL)).filter((t) => !cycle.some((m) => m.id === t.id))
    const required = distinct([...cycle.slice(0, position), ...outside])
    const later = cycle.slice(position + 1)
    const avoided = distinct(cycle.flatMap((member) => graph.targets(member, AVOID_LABEL)))
    const [missing] = graph.missing(service, WITH_LABEL)
    const error = graph.contradiction(service) ?? (missing === undefined ? '' : missingTarget(missing))

    const policy = policyOf(service)
    policy.strategy = strategyOf(service.spec)
    policy.admits = (node) => admits(node, later, error)
    if (required.length + later.length > 0 || error !== '') policy.filters.push(affinityFilter(required, later, error))
    if (avoided.length > 0) policy.filters.push(antiAffinityFilter(avoided))
    for (const target of required) {
      policy.requires.push(target.id)
      policyOf(target).requiredBy.push(service.id)
    }
    for (const target of avoided) {
      policy.avoids.push(target.id)
      policyOf(target).avoidedBy.push(service.id)
    }
  }
  return { policies, names }
}

const emptyPolicy = (): PlacementPolicy => ({
  strategy: null,
  requires: [],
  avoids: [],
  requiredBy: [],
  avoidedBy: [],
  filters: [],
  admits: () => true,
})

const distinct = (services: readonly Member[]): Member[] => [...new Map(services.map((s) => [s.id, s])).values()]

const missingTarget = (name: string): string =>
  `service ${name} does not exist: create it, or change the label ${WITH_LABEL}`
