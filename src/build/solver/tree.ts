import { hash } from 'node:crypto'
import { stringifyJson } from '../../common/exact-json.js'
import type { TreeLayer } from '../../runtime/index.js'

/** The files that a step has led to. */
export interface Tree {
  /** Identifies the result. The keys of steps on top of it include this id. */
  readonly id: string
  /** The lowest layer is the first. */
  readonly layers: readonly TreeLayer[]
  /** Whether the files come from outside, from a client or server. Their layers cannot be part of an image. */
  readonly isSource: boolean
}

/** The tree without files. */
export const EMPTY: Tree = { id: '', layers: [], isSource: false }

/** The SHA-256 digest of a value's JSON, in hexadecimal. The order of keys matters. */
export const digestOfJson = (value: unknown): string => hash('sha256', stringifyJson(value))

/** A tree with one more layer. */
export const onTop = (base: Tree, layer: TreeLayer): Tree => ({
  id: digestOfJson([base.id, 'cached' in layer ? layer.cached : layer.chainId]),
  layers: [...base.layers, layer],
  isSource: false,
})
