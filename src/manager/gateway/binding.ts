// A worker chooses its own host name, engine labels and address. Constraints on those are bound to node ids, so that no
// worker can select itself and get the domains' keys.
import { GatewayBinding, type GatewayState, type Node } from '#proto'
import { conflict } from '../../common/index.js'
import {
  equal,
  hostnameOf,
  isAssignedByManagers,
  isLostNode,
  isManager,
  isReportedKey,
  matchesConstraints,
  parseConstraint,
} from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'

const DEFAULT_CONSTRAINTS = ['node.role==manager']

type Selection = Pick<GatewayState, 'spec' | 'binding'>

export const constraintsOf = ({ spec }: Pick<Selection, 'spec'>): readonly string[] =>
  spec?.constraints.length ? spec.constraints : DEFAULT_CONSTRAINTS

/** Whether the settings select the node. Its availability does not matter, since DNS still points to a drained one. */
export function isSelected(gateway: Selection, node: Node): boolean {
  const constraints = constraintsOf(gateway)
  // A bound node that is renamed stays a gateway.
  if (gateway.binding?.nodeIds.includes(node.id))
    return matchesConstraints(
      constraints.filter((text) => !namesHost(text)),
      node,
    )
  if (!matchesConstraints(constraints, node)) return false
  return gateway.binding === null || isManager(node) || !needsBinding(constraints)
}

/** The workers that meet the constraints only since those were set, and so are no gateways. */
export const unboundNodes = (view: ReadView, gateway: Selection): readonly Node[] =>
  matchingNodes(view, gateway).filter((node) => !isSelected(gateway, node))

/**
 * The binding for new settings. Other changes than those of the constraints keep the stored one.
 *
 * @throws conflict `ambiguousHostname` if a worker would become a gateway by a name that another node has too
 */
export function bindingFor(view: ReadView, next: Pick<Selection, 'spec'>, rebind: boolean): GatewayBinding {
  const stored = view.cluster()?.gateway ?? null
  const isUnchanged = stored !== null && equal(constraintsOf(stored), constraintsOf(next))
  if (isUnchanged && !rebind) return stored.binding ?? inheritedBinding(view, stored)
  if (!needsBinding(constraintsOf(next))) return GatewayBinding.create()
  const nodes = matchingNodes(view, next)
  const running = nodes.filter((node) => !isLostNode(node))
  const isNamedNodeUp = constraintsOf(next).some(namesHost) && running.length > 0
  const isNew = (node: Node): boolean => !isManager(node) && !(stored && isSelected(stored, node))
  if (isNamedNodeUp && running.length > 1 && running.some(isNew))
    throw conflict(
      'ambiguousHostname',
      `nodes ${running.map(({ id }) => id).join(' and ')} have the host name ${hostnameOf(running[0]!)}: choose with --constraint node.id==ID, or with a node label`,
    )
  // A node that is down has been replaced if another has its name.
  return GatewayBinding.create({ nodeIds: (isNamedNodeUp ? running : nodes).map(({ id }) => id) })
}

/** Binds the settings that an older version has stored. */
export function bindStoredSettings(tx: Transaction): void {
  const cluster = tx.cluster()
  if (!cluster?.gateway || cluster.gateway.binding !== null) return
  tx.update('cluster', { ...cluster, gateway: { ...cluster.gateway, binding: inheritedBinding(tx, cluster.gateway) } })
}

/** The nodes that are gateways now. If a manager that is up has the host name, workers of that name were not meant. */
function inheritedBinding(view: ReadView, gateway: Selection): GatewayBinding {
  const constraints = constraintsOf(gateway)
  const nodes = needsBinding(constraints) ? matchingNodes(view, gateway) : []
  const namesManager = constraints.some(namesHost) && nodes.some((node) => isManager(node) && !isLostNode(node))
  return GatewayBinding.create({ nodeIds: (namesManager ? nodes.filter(isManager) : nodes).map(({ id }) => id) })
}

const matchingNodes = (view: ReadView, gateway: Pick<Selection, 'spec'>): Node[] =>
  view.list('node').filter((node) => matchesConstraints(constraintsOf(gateway), node))

/** A platform only narrows down the nodes that an operator has labelled, so such nodes need no second confirmation. */
function needsBinding(constraints: readonly string[]): boolean {
  const parsed = constraints.flatMap((text) => parseConstraint(text) ?? [])
  const reported = parsed.filter(({ key }) => isReportedKey(key))
  if (reported.length === 0) return false
  return !parsed.some(isAssignedByManagers) || reported.some(({ key }) => !/^node\.platform\./i.test(key))
}

function namesHost(text: string): boolean {
  const constraint = parseConstraint(text)
  return constraint?.key.toLowerCase() === 'node.hostname' && constraint.isEqual
}
