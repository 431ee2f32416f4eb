import type { Node } from '#proto'
import { printable } from '../../common/printable.js'
import { nodeName } from './node-rules.js'

const NAMES_SHOWN = 3

/** "w1, w2, w3 and 4 more". */
export function nodeNames(nodes: readonly Node[]): string {
  const names = nodes.map((node) => printable(nodeName(node), 64)).sort()
  const more = names.length - NAMES_SHOWN
  return `${names.slice(0, NAMES_SHOWN).join(', ')}${more > 0 ? ` and ${more} more` : ''}`
}
