import type { Key } from './tree.js'

/**
 * Rules by their place in the document. They are found while walking down, with one step for each key however many
 * rules there are.
 */
export interface Rules<T> {
  readonly rule: T | undefined
  readonly next: ReadonlyMap<string, Rules<T>>
}

/**
 * Builds the rules from a table of patterns such as "services.*.build.args". A * stands for any key or position in a
 * list.
 */
export function rules<T>(table: Readonly<Record<string, T>>): Rules<T> {
  interface Open {
    rule: T | undefined
    next: Map<string, Open>
  }
  const top: Open = { rule: undefined, next: new Map() }
  for (const [pattern, rule] of Object.entries(table)) {
    let at = top
    for (const part of pattern.split('.')) {
      at = at.next.getOrInsertComputed(part, () => ({ rule: undefined, next: new Map() }))
    }
    at.rule = rule
  }
  return top
}

/** The rules below a key; undefined if there are none. */
export const below = <T>(at: Rules<T> | undefined, key: Key): Rules<T> | undefined =>
  at?.next.get(String(key)) ?? at?.next.get('*')
