/**
 * A signed or unsigned 64-bit integer: a number if it is a safe integer, and otherwise a bigint. Each value has one form,
 * so `===` and `<` work. Calculate with `addInt64`, or with `Number(value)` where rounding is harmless, as for a timer.
 * `JSON.stringify` throws on a bigint: use `exact-json.ts`.
 */
export type Int64 = number | bigint

/** The lowest and highest value of Go's integer types. Its `int` and `time.Duration` are int64. */
export const INTEGER_RANGES = {
  uint16: [0, 2 ** 16 - 1],
  int32: [-(2 ** 31), 2 ** 31 - 1],
  uint32: [0, 2 ** 32 - 1],
  int64: [-(2n ** 63n), 2n ** 63n - 1n],
  uint64: [0, 2n ** 64n - 1n],
} as const satisfies Record<string, readonly [Int64, Int64]>

export type IntegerType = keyof typeof INTEGER_RANGES

/** Converts a whole number, or its decimal digits. The range is not checked. @throws for any other value */
export function toInt64(value: Int64 | string): Int64 {
  const rounded = Number(value)
  return Number.isSafeInteger(rounded) ? rounded : BigInt(value)
}

/** Whether the type can hold this whole number. */
export const isInRange = (value: Int64, type: IntegerType): boolean =>
  value >= INTEGER_RANGES[type][0] && value <= INTEGER_RANGES[type][1]

/** For messages: "from 0 to 65535". */
export const rangeText = (type: IntegerType): string => `from ${INTEGER_RANGES[type].join(' to ')}`

/** Parses decimal digits with an optional sign; null for any other text, and if the type cannot hold the value. */
export function parseInt64(text: string, type: IntegerType = 'int64'): Int64 | null {
  if (!/^[-+]?0*\d{1,20}$/.test(text)) return null
  const value = toInt64(text)
  return isInRange(value, type) ? value : null
}

/** The nearest value of the type. A fraction is cut off. */
export function clampInteger(value: Int64, type: IntegerType): Int64 {
  const [min, max] = INTEGER_RANGES[type]
  return value <= min ? min : value >= max ? max : toInt64(typeof value === 'number' ? Math.trunc(value) : value)
}

/** The sum, limited to the range of int64. */
export const addInt64 = (a: Int64, b: Int64): Int64 => clampInteger(BigInt(a) + BigInt(b), 'int64')

/** Increments a counter such as ForceUpdate. It wraps around as in Go, so that the highest value changes too. */
export const incrementUint64 = (counter: Int64, by: Int64 = 1): Int64 =>
  toInt64(BigInt.asUintN(64, BigInt(counter) + BigInt(by)))
