import type { Node, Platform, Service, Task } from '#proto'
import { NodeRole } from '#proto'
import { normalArch } from '../../common/architecture.js'
import { type Constraint, ENGINE_LABEL, isMetBy, NODE_LABEL, parseConstraint } from '../../common/rules/constraint.js'
import { badSpec } from './errors.js'

/**
 * Parsed constraints, since the same few texts come back for each task of a service. The map is emptied when it becomes
 * too large.
 */
const parsed = new Map<string, Constraint | null>()
const PARSED_MAX = 4_096

function parseCached(text: string): Constraint | null {
  let constraint = parsed.get(text)
  if (constraint === undefined) {
    if (parsed.size >= PARSED_MAX) parsed.clear()
    constraint = parseConstraint(text)
    parsed.set(text, constraint)
  }
  return constraint
}

/**
 * Whether the node meets all constraints. Values are compared without regard to case, and a label that is not there
 * equals "".
 */
export function matchesConstraints(constraints: readonly string[], node: Node): boolean {
  for (const text of constraints) {
    const constraint = parseCached(text)
    // The control API refuses constraints that cannot be parsed. If one gets here all the same, it fits no node.
    if (constraint === null || !isMetBy(constraint, constraintValue(constraint.key, node))) return false
  }
  return true
}

/** What the nodes of a service have to meet: its own constraints, and those of its stack's quotas. */
export const serviceConstraints = ({ spec, quotaConstraints }: Placed): readonly string[] =>
  joined(spec?.task?.placement?.constraints, quotaConstraints)

/** The same for a task. */
export const taskConstraints = ({ spec, quotaConstraints }: Task): readonly string[] =>
  joined(spec?.placement?.constraints, quotaConstraints)

/** The scheduler asks for each node, so this allocates nothing without a quota. */
const joined = (own: readonly string[] | undefined, ofQuotas: readonly string[]): readonly string[] =>
  own && ofQuotas.length > 0 ? [...own, ...ofQuotas] : (own ?? ofQuotas)

/** Whether only an operator can make a worker meet the constraint. A new worker meets `!=` and `node.role==worker`. */
export function isAssignedByManagers({ key, isEqual, value }: Constraint): boolean {
  const word = key.toLowerCase()
  if (word === 'node.role') return (value.toLowerCase() === 'manager') === isEqual
  return isEqual && (word === 'node.id' || word.startsWith(NODE_LABEL))
}

/** Whether the node itself determines its value for the key. */
export function isReportedKey(key: string): boolean {
  const word = key.toLowerCase()
  return word !== 'node.id' && word !== 'node.role' && !word.startsWith(NODE_LABEL)
}

/** The node's value for a key, "" for a label that is not there; null if nodes have no such property. */
export function constraintValue(key: string, node: Node): string | null {
  // Key words are compared without regard to case, the name of a label exactly.
  const word = key.toLowerCase()
  if (word.startsWith(NODE_LABEL)) return node.spec?.annotations?.labels[key.slice(NODE_LABEL.length)] ?? ''
  if (word.startsWith(ENGINE_LABEL)) return node.description?.engineLabels[key.slice(ENGINE_LABEL.length)] ?? ''
  switch (word) {
    case 'node.id':
      return node.id
    case 'node.hostname':
      return node.description?.hostname ?? ''
    case 'node.ip':
      return node.status?.address ?? ''
    case 'node.role':
      return node.role === NodeRole.MANAGER ? 'manager' : 'worker'
    case 'node.platform.os':
      return node.description?.platform?.os ?? ''
    case 'node.platform.arch':
      return node.description?.platform?.architecture ?? ''
    default:
      return null
  }
}

export { type Constraint, normalArch, parseConstraint }

/** @throws invalid `badSpec` */
export function checkConstraint(text: string): void {
  const parts = /^(.*?)(==|!=)(.*)$/s.exec(text)
  if (!parts) throw badSpec('constraint expected one operator from ==, !=', { constraint: text })
  const key = parts[1]!.trim()
  const value = parts[3]!.trim()
  if (/==|!=/.test(value)) throw badSpec('constraint expected one operator from ==, !=', { constraint: text })
  if (!/^[a-z_][a-z0-9\-_.]+$/i.test(key)) throw badSpec(`key '${key}' is invalid`)
  if (!/^[a-z0-9:\-_\s.*()?+[\]\\^$|/]+$/i.test(value)) throw badSpec(`value '${value}' is invalid`)
}

/** Whether the node has one of the platforms. An empty list allows all. */
export function matchesPlatforms(wanted: readonly Platform[], node: Node): boolean {
  if (wanted.length === 0) return true
  const have = node.description?.platform
  if (!have) return false
  return wanted.some(
    (p) =>
      (p.os === '' || p.os.toLowerCase() === have.os.toLowerCase()) &&
      (p.architecture === '' || normalArch(p.architecture) === normalArch(have.architecture)),
  )
}

/** A service, or the step of a deployment that will create one. */
type Placed = Pick<Service, 'spec' | 'quotaConstraints'>

/**
 * Returns constraints that exclude the architectures for which a service has no image. Empty if the image runs on none
 * of the service's nodes: its tasks are then pending, and say why.
 */
export function platformConstraints(service: Placed, nodes: readonly Node[]): string[] {
  const platforms = service.spec?.task?.placement?.platforms ?? []
  if (platforms.length === 0) return []
  const constraints = serviceConstraints(service)
  if (!nodes.some((node) => matchesPlatforms(platforms, node) && matchesConstraints(constraints, node))) return []
  const hasImage = (architecture: string): boolean =>
    platforms.some((p) => p.architecture === '' || normalArch(p.architecture) === normalArch(architecture))
  // Workers report these names, and a constraint that cannot be parsed would exclude all nodes.
  return [...new Set(nodes.map((node) => node.description?.platform?.architecture ?? ''))]
    .filter((architecture) => /^[\w-]+$/.test(architecture) && !hasImage(architecture))
    .map((architecture) => `node.platform.arch!=${architecture}`)
}

/** Returns all constraints that a node has to meet to get a task of the service, including those of its image. */
export const effectiveConstraints = (service: Placed, nodes: readonly Node[]): readonly string[] =>
  joined(serviceConstraints(service), platformConstraints(service, nodes))

/** Returns the nodes that meet `effectiveConstraints`, in any state. */
export function matchingNodes(service: Placed, nodes: readonly Node[]): Node[] {
  const constraints = effectiveConstraints(service, nodes)
  return nodes.filter((node) => matchesConstraints(constraints, node))
}
