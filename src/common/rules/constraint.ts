// The syntax of a placement constraint, and how it is compared with a node's value.
import { normalArch } from '../architecture.js'
import { hostOf } from '../host-port.js'
import { inRange } from '../ip.js'

export const NODE_LABEL = 'node.labels.'
export const ENGINE_LABEL = 'engine.labels.'

/** A constraint, taken apart. */
export interface Constraint {
  readonly key: string
  readonly isEqual: boolean
  readonly value: string
}

/** Reads `key==value` or `key!=value`, with or without spaces around the parts; null if the text is neither. */
export function parseConstraint(text: string): Constraint | null {
  const m = /^\s*([A-Za-z0-9_.\-/]+)\s*(==|!=)\s*(.*?)\s*$/.exec(text)
  return m && m[3] !== '' ? { key: m[1]!, isEqual: m[2] === '==', value: m[3]! } : null
}

/** `have` is the node's value for the constraint's key; null if nodes have no such property. */
export function isMetBy({ key, isEqual, value }: Constraint, have: string | null): boolean {
  if (have === null) return false
  switch (key.toLowerCase()) {
    case 'node.ip':
      // The value is an address or a range; the node's address may have a port or brackets.
      return inRange(hostOf(have), value) === isEqual
    case 'node.platform.arch':
      return (normalArch(have) === normalArch(value)) === isEqual
    default:
      return (have.toLowerCase() === value.toLowerCase()) === isEqual
  }
}
