// Values as Go's package fmt prints them.

import type { Int64 } from '../int64.js'
import { TemplateError } from './error.js'

/** The longest string, in characters, that a function builds. The limits of an execution apply to its result too. */
const MAX_STRING_LENGTH = 16 * 1024 * 1024

/** @throws TemplateError if a function may not build a string of this length */
export function checkLength(length: number): void {
  if (length > MAX_STRING_LENGTH) throw new TemplateError(`a string is longer than ${MAX_STRING_LENGTH} characters`)
}

/** The entries of a map, sorted by key. */
export const sortedEntries = (map: object): [string, unknown][] =>
  Object.entries(map).sort(([a], [b]) => (a < b ? -1 : 1))

/** A value as Go prints it: maps as map[a:b], lists as [a b], missing values as <no value>. */
export function show(v: unknown): string {
  if (v === undefined) return '<no value>'
  if (v === null) return '<nil>'
  if (Array.isArray(v)) return `[${v.map(show).join(' ')}]`
  if (typeof v !== 'object') return String(v)
  const entries = sortedEntries(v).map(([key, value]) => `${key}:${show(value)}`)
  return `map[${entries.join(' ')}]`
}

/** fmt.Sprint: a space separates two operands if neither is a string. */
export const sprint = (values: readonly unknown[]): string =>
  values
    .map((v, i) => (i > 0 && typeof v !== 'string' && typeof values[i - 1] !== 'string' ? ' ' : '') + show(v))
    .join('')

const DIRECTIVE = /%([-+# 0]*)(?:\[(\d+)\])?(\*|\d*)(?:\.(\*|\d*))?(?:\[(\d+)\])?(.?)/gsu

/** fmt.Sprintf, except that a value that does not fit its verb is printed as by %v, and extra values are ignored. */
export function sprintf(format: string, values: readonly unknown[]): string {
  let next = 0
  let out = ''
  let end = 0
  const amount = (text: string): number => Math.trunc(Number(text === '*' ? values[next++] : text)) || 0
  for (const match of format.matchAll(DIRECTIVE)) {
    const [whole, flags = '', earlyIndex, widthText = '', precisionText, index, verb = ''] = match
    out += format.slice(end, match.index)
    end = match.index + whole.length
    if (earlyIndex) next = Number(earlyIndex) - 1
    const width = amount(widthText)
    const precision = precisionText === undefined ? null : Math.max(amount(precisionText), 0)
    if (index) next = Number(index) - 1
    checkLength(out.length + Math.abs(width) + (precision ?? 0))
    if (verb === '%') out += '%'
    else if (verb === '') out += '%!(NOVERB)'
    else if (next < 0 || next >= values.length) out += `%!${verb}(${index || earlyIndex ? 'BADINDEX' : 'MISSING'})`
    else
      out += formatValue(values[next++], {
        verb,
        precision,
        width: Math.abs(width),
        flags: width < 0 ? `${flags}-` : flags,
      })
  }
  return out + format.slice(end)
}

interface Directive {
  readonly flags: string
  readonly width: number
  readonly precision: number | null
  readonly verb: string
}

function formatValue(v: unknown, d: Directive): string {
  if (d.verb === 'T') return pad('', typeName(v), d)
  if (Array.isArray(v)) {
    checkLength(v.length * (d.width + (d.precision ?? 0)))
    return `[${v.map((x) => formatValue(x, d)).join(' ')}]`
  }
  if (typeof v === 'number' || typeof v === 'bigint') return formatNumber(v, d)
  const text = typeof v === 'string' && d.precision !== null ? [...v].slice(0, d.precision).join('') : show(v)
  if (d.verb === 'f' && typeof v === 'string' && Number.isFinite(Number(v))) return formatNumber(Number(v), d)
  if (d.verb === 'q' || (d.verb === 'v' && d.flags.includes('#') && typeof v === 'string'))
    return pad('', quote(text, '"'), d)
  if (d.verb !== 'x' && d.verb !== 'X') return pad('', text, d)
  const hex = Buffer.from(text).toString('hex')
  return pad('', d.verb === 'X' ? hex.toUpperCase() : hex, d)
}

/** The radix of each verb for integers, and the prefix that the flag # adds. */
const RADIXES: Readonly<Record<string, readonly [number, string]>> = { b: [2, '0b'], o: [8, '0'], x: [16, '0x'] }

function formatNumber(exact: Int64, d: Directive): string {
  const n = Number(exact)
  const isCodePoint = Number.isInteger(n) && n >= 0 && n <= 0x10ffff
  if (d.verb === 'c' && isCodePoint) return pad('', String.fromCodePoint(n), d)
  if (d.verb === 'q' && isCodePoint) return pad('', quote(String.fromCodePoint(n), "'"), d)
  if (d.verb === 'U' && isCodePoint) return pad('', `U+${n.toString(16).toUpperCase().padStart(4, '0')}`, d)
  const verb = d.verb.toLowerCase()
  const size = Math.abs(n)
  const decimals = Math.min(d.precision ?? 6, 100)
  const [radix, marker] = RADIXES[verb] ?? [10, '']
  let digits: string
  if (verb === 'f') digits = size.toFixed(decimals)
  else if (verb === 'e')
    digits = size
      .toExponential(decimals)
      .replace(/e([-+])(\d)$/, (_all, sign: string, digit: string) => `e${sign}0${digit}`)
  else if (Number.isInteger(n) && verb !== 'g')
    digits = (exact < 0 ? -exact : exact).toString(radix).padStart(d.precision ?? 0, '0')
  else digits = String(d.precision ? Number(size.toPrecision(decimals)) : size)
  const sign = n < 0 ? '-' : d.flags.includes('+') ? '+' : d.flags.includes(' ') ? ' ' : ''
  const text = pad(sign + (d.flags.includes('#') ? marker : ''), digits, d)
  return verb === d.verb ? text : text.toUpperCase()
}

/** Pads to the width. Zeros go between `prefix`, such as a sign, and `text`. */
function pad(prefix: string, text: string, { flags, width }: Directive): string {
  const missing = width > 0 ? Math.max(width - prefix.length - [...text].length, 0) : 0
  if (flags.includes('-')) return prefix + text + ' '.repeat(missing)
  return flags.includes('0') ? prefix + '0'.repeat(missing) + text : ' '.repeat(missing) + prefix + text
}

const CONTROLS = '\x07\b\f\n\r\t\v'

/** strconv.Quote. */
function quote(text: string, mark: '"' | "'"): string {
  const escaped = text.replace(/["'\\]|(?! )[\p{C}\p{Z}]/gu, (c) => {
    if (c === '"' || c === "'" || c === '\\') return c === mark || c === '\\' ? `\\${c}` : c
    if (CONTROLS.includes(c)) return `\\${'abfnrtv'[CONTROLS.indexOf(c)]}`
    const code = c.codePointAt(0)!
    const [letter, length] = code < 0x80 ? ['x', 2] : code < 0x10000 ? ['u', 4] : ['U', 8]
    return `\\${letter}${code.toString(16).padStart(length as number, '0')}`
  })
  return mark + escaped + mark
}

/** The name of a value's type, for %T and for errors, which must not show values: they may be secrets. */
export function typeName(v: unknown): string {
  if (v === null || v === undefined) return '<nil>'
  if (typeof v === 'bigint') return 'int'
  if (typeof v === 'number') return Number.isInteger(v) ? 'int' : 'float64'
  if (typeof v === 'object') return Array.isArray(v) ? '[]interface {}' : 'map[string]interface {}'
  return typeof v === 'boolean' ? 'bool' : typeof v
}

/** Joins the printed values, within the limit on a string's length. */
export function joinValues(values: readonly unknown[], separator: unknown): string {
  checkLength(values.length * show(separator).length)
  return values.map(show).join(show(separator))
}
