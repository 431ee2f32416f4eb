import type { Node } from '#proto'
import { IMPORTED_SLOTS_LABEL_PREFIX } from '../../common/index.js'

/** The node of each slot of a service during a switch from Docker; empty at other times. */
export function importedSlots(nodes: readonly Node[], serviceName: string): Map<number, Node> {
  const key = IMPORTED_SLOTS_LABEL_PREFIX + serviceName
  const slots = new Map<number, Node>()
  for (const node of nodesWithSlots(nodes)) {
    const label = node.spec?.annotations?.labels[key]
    if (label === undefined) continue
    for (const slot of label.split(',')) if (/^[1-9]\d{0,8}$/.test(slot)) slots.set(Number(slot), node)
  }
  return slots
}

/** The store returns the same list until a node changes. */
const byList = new WeakMap<readonly Node[], readonly Node[]>()

function nodesWithSlots(nodes: readonly Node[]): readonly Node[] {
  const found = byList.get(nodes) ?? nodes.filter(hasSlots)
  if (Object.isFrozen(nodes)) byList.set(nodes, found)
  return found
}

const hasSlots = (node: Node): boolean =>
  Object.keys(node.spec?.annotations?.labels ?? {}).some((key) => key.startsWith(IMPORTED_SLOTS_LABEL_PREFIX))
