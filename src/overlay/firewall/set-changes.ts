// Changes the sets of a table model in place, at a cost that does not depend on their size.
import type { SetModel } from './table-model.js'

type Elements = SetModel['elements']

/** For the maps that `hasValue` was asked about: how many keys have each value. */
const valueCounts = new WeakMap<Elements, Map<string, number>>()

function count(counts: Map<string, number> | undefined, value: string | undefined, change: number): void {
  if (!counts || value === undefined) return
  const now = (counts.get(value) ?? 0) + change
  if (now > 0) counts.set(value, now)
  else counts.delete(value)
}

/** Deletes the elements of `gone` from the set, and adds those of `added`. */
export function replaceElements(set: SetModel, gone: SetModel, added: SetModel): void {
  const elements = set.elements as Map<string, string>
  const counts = valueCounts.get(elements)
  for (const key of gone.elements.keys()) {
    count(counts, elements.get(key), -1)
    elements.delete(key)
  }
  for (const [key, value] of added.elements) {
    count(counts, elements.get(key), -1)
    count(counts, value, 1)
    elements.set(key, value)
  }
}

/** Whether a key of the map has this value. Only the first call for a map reads all of it. */
export function hasValue({ elements }: SetModel, value: string): boolean {
  const counts = valueCounts.getOrInsertComputed(elements, () => {
    const found = new Map<string, number>()
    for (const each of elements.values()) count(found, each, 1)
    return found
  })
  return counts.has(value)
}
