// Applies placement constraints to a node as the API shows it.
import type { NodeJson } from '../../common/api/node.js'
import { ENGINE_LABEL, isMetBy, NODE_LABEL, parseConstraint } from '../../common/rules/constraint.js'

function constraintValue(key: string, { ID, Spec, Description, Status }: NodeJson): string | null {
  const word = key.toLowerCase()
  if (word.startsWith(NODE_LABEL)) return Spec.Labels[key.slice(NODE_LABEL.length)] ?? ''
  if (word.startsWith(ENGINE_LABEL)) return Description.Engine.Labels?.[key.slice(ENGINE_LABEL.length)] ?? ''
  const values = new Map([
    ['node.id', ID],
    ['node.hostname', Description.Hostname],
    ['node.ip', Status.Addr],
    ['node.role', Spec.Role],
    ['node.platform.os', Description.Platform.OS],
    ['node.platform.arch', Description.Platform.Architecture],
  ])
  return values.get(word) ?? null
}

export const meetsConstraints = (node: NodeJson, constraints: readonly string[]): boolean =>
  constraints
    .map(parseConstraint)
    .every((constraint) => constraint !== null && isMetBy(constraint, constraintValue(constraint.key, node)))
