// The kinds of values in exercise files.
import { shown } from '../../compose/index.js'
import type { Value } from '../file.js'

/** A text as it is written, so that shell commands can have variables. */
export function verbatim({ tree, at }: Value): string {
  const text = typeof tree === 'object' ? '' : String(tree).trim()
  return text || at.fail(`expected a text, found ${shown(tree)}`)
}

export const oneOf = <T extends string>(value: Value, allowed: readonly T[]): T =>
  allowed.find((word) => word === value.tree) ??
  value.at.fail(`found ${shown(value.tree)}: use one of ${allowed.join(', ')}`)

/** For keys that have no opposite. */
export function requireTrue(value: Value): void {
  if (!value.boolean()) value.at.fail('"false" checks nothing: use true, or remove the key')
}

export interface Count {
  fits(actual: number): boolean
  /** "3", or "3 or more". */
  readonly text: string
}

/** Reads "3", or "3+" for at least that. */
export const readCount = (value: Value): Count =>
  value.parse((text) => {
    const [, digits, orMore] = /^(\d+)(\+?)$/.exec(text) ?? []
    if (!digits) throw new Error(`invalid number ${JSON.stringify(text)}: use a whole number, or 3+ for at least 3`)
    return {
      fits: (actual) => (orMore ? actual >= Number(digits) : actual === Number(digits)),
      text: orMore ? `${digits} or more` : digits,
    }
  })

export const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`
