import { type Int64, isInRange, parseInt64, toInt64 } from './int64.js'

/** Parses "64m", "1.5 GiB", "10Gi" or "512" in powers of 1024, as Docker reads memory sizes; null if it is invalid. */
export function parseSize(text: string): number | null {
  const m = /^(\d+(?:\.\d*)?|\.\d+)\s*(?:b|([kmgtp])i?b?)?$/i.exec(text)
  return m && Math.floor(Number(m[1]) * 1024 ** 'bkmgtp'.indexOf(m[2]?.toLowerCase() ?? 'b'))
}

/** A size for a field of the Engine API; null if it is invalid, or more than an int64 can hold. */
export function parseExactSize(text: string): Int64 | null {
  const digits = /^(\d+)\s*b?$/i.exec(text)?.[1]
  if (digits) return parseInt64(digits)
  const bytes = parseSize(text)
  return bytes !== null && isInRange(bytes, 'int64') ? toInt64(bytes) : null
}

/** A size in powers of 1000: "1.982MB". Docker shows three digits for image sizes and four for sums. */
export const humanSize = (bytes: Int64, digits = 4): string =>
  scaled(bytes, 1000, ['B', 'kB', 'MB', 'GB', 'TB', 'PB', 'EB'], digits)

/** A size in powers of 1024: "23.54GiB". */
export const binarySize = (bytes: Int64): string =>
  scaled(bytes, 1024, ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB'], 4)

function scaled(bytes: Int64, step: number, units: readonly string[], digits: number): string {
  let value = Number(bytes)
  let i = 0
  for (; value >= step && i < units.length - 1; i++) value /= step
  return `${Number(value.toPrecision(digits))}${units[i]}`
}
