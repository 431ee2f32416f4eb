// The admission checks that derive from the table of label gates.
import type { Service, ServiceSpec } from '#proto'
import { conflict } from '../../common/index.js'
import { someOf } from '../../common/list-of.js'
import { versionNeededFor } from '../../common/rules/features.js'
import { addedUses, LABEL_GATES } from '../../common/rules/label-gates.js'
import {
  hasFeature,
  hostnameOf,
  matchesConstraints,
  requireManagers,
  serviceConstraints,
  serviceLabelsOf,
} from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** How many nodes a message names. */
const NAMES_MAX = 10

/**
 * Refuses a label that a manager does not know. Both the manager that receives a request and the leader call this, since
 * either may be the older one.
 *
 * @throws conflict `managersTooOld`, `upgradeNotFinalized`
 */
export function requireManagersForLabels(view: ReadView, spec: ServiceSpec, stored: ServiceSpec | null): void {
  const labels = serviceLabelsOf(spec)
  const storedLabels = serviceLabelsOf(stored)
  for (const gate of LABEL_GATES) {
    const [use] = addedUses(gate, labels, gate.acceptsStored ? storedLabels : null)
    if (use) requireManagers(view, gate.feature, use.what)
  }
}

/** Refuses a rollback to a label that tasks or domains need, if an older leader would ignore it. */
export function requireManagersForRollback(view: ReadView, spec: ServiceSpec | null, stored: ServiceSpec | null): void {
  for (const gate of LABEL_GATES) {
    if (!gate.isEssential && !gate.checksRollback) continue
    const [use] = addedUses(gate, serviceLabelsOf(spec), gate.acceptsStored ? serviceLabelsOf(stored) : null)
    if (use) requireManagers(view, gate.feature, use.what)
  }
}

/** Refuses a new label that a node would ignore. @throws conflict `nodesTooOld` */
export function requireNodesForLabels(view: ReadView, service: Service, stored: ServiceSpec | null): void {
  const labels = serviceLabelsOf(service.spec)
  const storedLabels = serviceLabelsOf(stored)
  for (const gate of LABEL_GATES) {
    const [use] = gate.nodes ? addedUses(gate, labels, storedLabels) : []
    if (!use) continue
    const constraints = gate.nodes === 'all' ? [] : serviceConstraints(service)
    const older = view
      .list('node')
      .filter((node) => node.description && !hasFeature(node, gate.feature) && matchesConstraints(constraints, node))
    if (older.length === 0) continue
    const where = gate.nodes === 'all' ? 'all nodes' : 'all nodes that can run the service'
    const names = someOf(older.map(hostnameOf), NAMES_MAX)
    throw conflict(
      'nodesTooOld',
      `${use.what} needs ${versionNeededFor(gate.feature)} on ${where}: upgrade ${names}, or ${gate.alternative ?? 'remove the label'}`,
    )
  }
}
