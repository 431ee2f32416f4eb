import type { Node } from '#proto'
import { IMPORTED_SLOTS_LABEL_PREFIX } from '../../common/index.js'

/** The node of each slot of a service during a switch from Docker; empty at other times. */
export function importedSlots(nodes: Iterable<Node>, serviceName: string): Map<number, Node> {
  const key = IMPORTED_SLOTS_LABEL_PREFIX + serviceName
  const slots = new Map<number, Node>()
  for (const node of nodes) {
    const label = node.spec?.annotations?.labels[key]
    if (label === undefined) continue
    for (const slot of label.split(',')) if (/^[1-9]\d{0,8}$/.test(slot)) slots.set(Number(slot), node)
  }
  return slots
}
