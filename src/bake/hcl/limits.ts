import type { Value } from './syntax.js'
import { ValueError } from './values.js'

/** A few lines can describe values and loops that would take all memory or never end. */
const VALUE_BYTES_MAX = 4 * 1024 * 1024
const TOTAL_BYTES_MAX = 16 * VALUE_BYTES_MAX
const STEPS_MAX = 1_000_000
/** Each level takes several stack frames. */
const DEPTH_MAX = 1000
/** What an element of a list or map counts for, beside its content. */
export const ELEMENT_BYTES = 32

const sizes = new WeakMap<object, number>()

/** The approximate size of a value in bytes. Lazy fields, which targets have, are not evaluated. */
export function sizeOf(v: Value): number {
  if (typeof v === 'string') return v.length
  if (typeof v !== 'object' || v === null) return 0
  let size = sizes.get(v)
  if (size === undefined) {
    const elements = Array.isArray(v)
      ? (v as Value[])
      : Object.entries(Object.getOwnPropertyDescriptors(v)).flatMap(([key, d]) => [key, (d.value ?? null) as Value])
    size = elements.reduce<number>((sum, element) => sum + ELEMENT_BYTES + sizeOf(element), 0)
    sizes.set(v, size)
  }
  return size
}

/** Call it before a value of this size is created. @throws ValueError */
export function checkSize(bytes: number): void {
  if (bytes > VALUE_BYTES_MAX)
    throw new ValueError(`the value is too large: the limit is ${VALUE_BYTES_MAX / 1024 / 1024} MiB`)
}

/** The work of one evaluation. Evaluation is synchronous, so one set of counters serves all. */
const used = { steps: 0, bytes: 0, depth: 0 }

/** Begins the evaluation of a definition. */
export const resetLimits = (): void => void Object.assign(used, { steps: 0, bytes: 0, depth: 0 })

/** Evaluates one expression within the limits. `isNew`: its value is created, not looked up. @throws ValueError */
export function withinLimits(evaluate: () => Value, isNew: boolean): Value {
  if (++used.steps > STEPS_MAX) throw new ValueError(`evaluation takes more than ${STEPS_MAX} steps`)
  if (used.depth >= DEPTH_MAX) throw new ValueError(`evaluation is nested more than ${DEPTH_MAX} deep`)
  used.depth++
  try {
    const value = evaluate()
    if (isNew) {
      checkSize(sizeOf(value))
      used.bytes += sizeOf(value)
    }
    if (used.bytes > TOTAL_BYTES_MAX)
      throw new ValueError(`all values together are too large: the limit is ${TOTAL_BYTES_MAX / 1024 / 1024} MiB`)
    return value
  } finally {
    used.depth--
  }
}
