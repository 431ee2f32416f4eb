import type { Node } from '#proto'
import { someOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { nodeName } from './node-rules.js'

const NAMES_SHOWN = 3

/** "w1, w2, w3 and 4 more". */
export function nodeNames(nodes: readonly Node[]): string {
  const names = nodes.map((node) => printable(nodeName(node), 64)).sort()
  return someOf(names, NAMES_SHOWN)
}
