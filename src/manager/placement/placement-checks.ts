import type { Service, ServiceSpec } from '#proto'
import { STACK_LABEL } from '../../common/index.js'
import { labelGroup } from '../../common/rules/label-table.js'
import { WITH_STACK_LABEL } from '../../common/rules/stack-affinity-label.js'
import { badSpec } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { AffinityGraph, candidateNames, type Member } from './affinity-graph.js'
import {
  AVOID_LABEL,
  hasPlacementLabels,
  labelOf,
  namesIn,
  REBALANCE_LABEL,
  STRATEGY_LABEL,
  serviceName,
  strategyOf,
  WITH_LABEL,
} from './placement-labels.js'

/** How many services a label may name, and how many a service may have to share a node with, directly or not. */
export const AFFINITY_SERVICES_MAX = 64

const LABELS: readonly string[] = labelGroup(STRATEGY_LABEL)
const SERVICE_NAME = /^[a-zA-Z0-9][\w-]{0,62}$/

const isPlacementKey = (key: string): boolean => key === STRATEGY_LABEL || key.startsWith(`${STRATEGY_LABEL}.`)

/**
 * Checks the placement labels of a service that is about to be stored, and what they mean together with those of the
 * other services.
 *
 * @throws invalid `badSpec`
 */
export function checkPlacement(view: ReadView, service: Member & { readonly spec: ServiceSpec }): void {
  checkLabels(service)
  // If others contradict themselves once this service exists, their pending tasks say so.
  if (!hasPlacementLabels(service.spec)) return
  const name = serviceName(service).toLowerCase()
  const graph = new AffinityGraph((n) => (n.toLowerCase() === name ? service : view.byName('service', n)))
  const others = view
    .list('service')
    .filter((s) => labelOf(s.spec, WITH_LABEL) !== undefined && s.id !== service.id && !s.pendingDelete)
  for (const member of [service, ...others]) {
    const closure = graph.closure(member)
    if (!closure.has(service.id)) continue
    if (closure.size > AFFINITY_SERVICES_MAX + 1)
      throw badSpec(
        `${serviceName(member)} would have to run with ${closure.size - 1} other services (${WITH_LABEL}), and the limit is ${AFFINITY_SERVICES_MAX}: use a node label and a constraint`,
      )
    const contradiction = graph.contradiction(member)
    if (contradiction !== null) throw badSpec(contradiction)
  }
}

/** Warns of names that no service has. A stack's services are created in any order, so their creation does not warn. */
export function placementWarnings(view: ReadView, service: Service): string[] {
  if (service.previousSpec === null && labelOf(service.spec, STACK_LABEL) !== undefined) return []
  const graph = new AffinityGraph((name) => view.byName('service', name))
  return [
    ...graph
      .missing(service, WITH_LABEL)
      .map((name) => `${WITH_LABEL}: service ${name} does not exist: new tasks are pending until it has a task`),
    ...graph
      .missing(service, AVOID_LABEL)
      .map((name) => `${AVOID_LABEL}: service ${name} does not exist: the rule has no effect until it does`),
  ]
}

function checkLabels(service: Member & { readonly spec: ServiceSpec }): void {
  const { spec } = service
  const misplaced = Object.keys(spec.task?.container?.labels ?? {}).find(
    (key) => isPlacementKey(key) || key === REBALANCE_LABEL,
  )
  if (misplaced !== undefined)
    throw badSpec(
      `${misplaced} is a label of the service, not of its containers: use --label, or deploy.labels in a stack file`,
    )
  const rebalance = labelOf(spec, REBALANCE_LABEL)
  if (rebalance !== undefined && rebalance !== 'true' && rebalance !== 'false')
    throw badSpec(`invalid label ${REBALANCE_LABEL}=${JSON.stringify(rebalance)}: use true or false`)
  for (const key of Object.keys(spec.annotations?.labels ?? {}).filter(isPlacementKey)) {
    if (!LABELS.includes(key)) throw badSpec(`unknown label ${JSON.stringify(key)}: use ${LABELS.join(', ')}`)
    if (spec.mode?.global || spec.mode?.globalJob)
      throw badSpec(`the label ${key} does not apply to a global service: choose its nodes with constraints`)
  }
  checkStrategy(spec)
  const withStack = labelOf(spec, WITH_STACK_LABEL)
  if (withStack !== undefined && withStack !== 'true' && withStack !== 'false')
    throw badSpec(`invalid label ${WITH_STACK_LABEL}=${JSON.stringify(withStack)}: use true or false`)
  if (withStack === 'true' && !labelOf(spec, STACK_LABEL))
    throw badSpec(`the label ${WITH_STACK_LABEL} is for a service of a stack: use ${WITH_LABEL}`)
  for (const label of [WITH_LABEL, AVOID_LABEL] as const) {
    const value = labelOf(spec, label)
    if (value === undefined) continue
    const names = namesIn(spec, label)
    if (names.length > AFFINITY_SERVICES_MAX)
      throw badSpec(`the label ${label} names ${names.length} services, and the limit is ${AFFINITY_SERVICES_MAX}`)
    if (names.length === 0 || !names.every((name) => SERVICE_NAME.test(name)))
      throw badSpec(`invalid label ${label}=${JSON.stringify(value)}: use service names, separated by commas`)
    const own = serviceName(service).toLowerCase()
    if (names.some((name) => candidateNames(service, name).some((full) => full.toLowerCase() === own)))
      throw badSpec(
        `the label ${label} names the service itself: ` +
          (label === WITH_LABEL
            ? `to keep its tasks together, use ${STRATEGY_LABEL}=binpack`
            : 'to keep its tasks apart, use --replicas-max-per-node 1'),
      )
  }
  const avoided = new Set(namesIn(spec, AVOID_LABEL).map((name) => name.toLowerCase()))
  const both = namesIn(spec, WITH_LABEL).find((name) => avoided.has(name.toLowerCase()))
  if (both !== undefined) throw badSpec(`${both} is in both ${WITH_LABEL} and ${AVOID_LABEL}: remove it from one`)
}

function checkStrategy(spec: ServiceSpec): void {
  const value = labelOf(spec, STRATEGY_LABEL)
  if (value !== undefined && strategyOf(spec) === null)
    throw badSpec(`invalid label ${STRATEGY_LABEL}=${JSON.stringify(value)}: use spread or binpack`)
  const reserved = spec.task?.resources?.reservations
  // Nothing else would ever count a node as full.
  if (strategyOf(spec) === 'binpack' && !reserved?.nanoCpus && !reserved?.memoryBytes && !reserved?.generic.length)
    throw badSpec(
      `${STRATEGY_LABEL}=binpack needs a reservation: use --reserve-cpu or --reserve-memory, or deploy.resources.reservations in a stack file`,
    )
}
