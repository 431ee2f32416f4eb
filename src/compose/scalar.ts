import type { Scalar } from './tree.js'

const WORDS: Readonly<Record<string, Scalar>> = {
  '': null,
  '~': null,
  null: null,
  Null: null,
  NULL: null,
  true: true,
  True: true,
  TRUE: true,
  false: false,
  False: false,
  FALSE: false,
}
const DECIMAL = /^[-+]?(\.\d+|\d+(\.\d*)?)([eE][-+]?\d+)?$/
const WHOLE = /^([-+]?)(0[xX][\da-fA-F]+|0[bB][01]+|0[oO]?[0-7]+|[1-9]\d*|0)$/

/**
 * The value of a plain scalar, as docker's YAML parser reads it: 010 and 0o10 are 8, 1_000 is 1000, 3.10 is 3.1. `yes`,
 * `no`, `on`, `off`, 22:22 and dates stay strings.
 */
export function plainScalar(text: string): Scalar {
  const word = Object.hasOwn(WORDS, text) ? WORDS[text] : undefined
  if (word !== undefined) return word
  if (!/^[-+.\d]/.test(text)) return text
  const plain = text.replaceAll('_', '')
  const whole = WHOLE.exec(plain)
  if (whole) {
    const digits = whole[2]!
    const octal = /^0[0-7]+$/.test(digits)
    const value = BigInt(octal ? `0o${digits.slice(1)}` : digits)
    const signed = whole[1] === '-' ? -value : value
    if (signed > 0xffffffffffffffffn || signed < -0x8000000000000000n) return Number(signed)
    // Larger numbers would lose digits in JavaScript, so they stay texts.
    return signed >= -9007199254740991n && signed <= 9007199254740991n ? Number(signed) : String(signed)
  }
  return DECIMAL.test(plain) ? Number(plain) : text
}

/** A number as Go's %v prints it, which is the form in environments and labels. */
export function numberText(value: number): string {
  if (!Number.isFinite(value)) return Number.isNaN(value) ? 'NaN' : value > 0 ? '+Inf' : '-Inf'
  if (value === 0) return '0'
  const size = Math.abs(value)
  if (size >= 1e21 || size < 1e-4 || (size >= 1e20 && !Number.isSafeInteger(value)))
    return value.toExponential().replace(/e([-+])(\d)$/, 'e$10$2')
  return String(value)
}

/** A single value as a text; null becomes "". */
export const scalarText = (value: Scalar): string =>
  value === null ? '' : typeof value === 'number' ? numberText(value) : String(value)
