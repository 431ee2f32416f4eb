import { createHash, randomUUID } from 'node:crypto'
import { homedir } from 'node:os'
import { posix } from 'node:path'
import { commaFields } from '../../../common/comma-fields.js'
import { findJsonProblem } from '../../../common/json-file.js'
import type { HclFunction } from '../evaluate.js'
import { checkSize, ELEMENT_BYTES } from '../limits.js'
import type { Value } from '../syntax.js'
import { distinct, toBool, toInteger, toList, toNumber, toStrings, toText, ValueError } from '../values.js'

/** Wraps a function whose first argument is a string. */
const ofText =
  (fn: (text: string, ...more: readonly Value[]) => Value): HclFunction =>
  (text = null, ...more) =>
    fn(toText(text), ...more)

/** Converts a Go regular expression to JavaScript's syntax for inline flags and named groups. */
function expressionOf(text: string, flags = ''): RegExp {
  const [, own = '', rest = ''] = /^(?:\(\?([ims]+)\))?([\s\S]*)$/.exec(text)!
  try {
    return new RegExp(rest.replaceAll('(?P<', '(?<'), `u${flags}${own}`)
  } catch (e) {
    throw new ValueError((e as Error).message)
  }
}

/** The groups of a match: an object if they have names, else a list. Without groups it is the whole match. */
function matched(m: RegExpExecArray | RegExpMatchArray): Value {
  if (m.groups) return Object.fromEntries(Object.entries(m.groups).map(([name, v]) => [name, v ?? null]))
  return m.length === 1 ? m[0]! : m.slice(1).map((v) => v ?? null)
}

function join(parts: readonly string[], separator: string): string {
  checkSize(parts.reduce((sum, part) => sum + part.length + separator.length, 0))
  return parts.join(separator)
}

const hash = (algorithm: string): HclFunction => ofText((text) => createHash(algorithm).update(text).digest('hex'))

const characters = (text: string): string[] => [...new Intl.Segmenter().segment(text)].map((s) => s.segment)

/** Formats with Go's verbs: %s, %05d, %-8s, %[2]q. */
export function format(text: string, args: readonly Value[]): string {
  let next = 0
  let length = 0
  return text.replace(
    /%(?:%|([-+ #0]*)(\d*)(?:\.(\d+))?(?:\[(\d+)\])?([a-zA-Z]))/g,
    (all, flags, width, precision, nth, verb) => {
      if (verb === undefined) return '%'
      const arg = args[nth ? Number(nth) - 1 : next++]
      if (arg === undefined) throw new ValueError(`"${all}" has no argument`)
      const value = formatted(verb, arg, { flags, precision, all })
      length += Math.max(value.length, Number(width))
      checkSize(length)
      if (flags.includes('-')) return value.padEnd(Number(width))
      return value.padStart(Number(width), flags.includes('0') ? '0' : ' ')
    },
  )
}

function formatted(verb: string, v: Value, o: { flags: string; precision: string | undefined; all: string }): string {
  const signed = (text: string): string => (o.flags.includes('+') && !text.startsWith('-') ? `+${text}` : text)
  const radix = { b: 2, o: 8, x: 16, X: 16 }[verb]
  if (radix) return verb === 'X' ? toInteger(v).toString(radix).toUpperCase() : toInteger(v).toString(radix)
  const digits = o.precision === undefined ? 6 : Number(o.precision)
  if (digits > 100 && (verb === 'f' || verb === 'e')) throw new ValueError(`"${o.all}": the precision is 100 at most`)
  switch (verb) {
    case 's':
      return toText(v).slice(0, o.precision === undefined ? undefined : digits)
    case 'q':
      return JSON.stringify(toText(v))
    case 'd':
      return signed(String(Math.trunc(toNumber(v))))
    case 'f':
      return signed(toNumber(v).toFixed(digits))
    case 'e':
      return signed(toNumber(v).toExponential(digits))
    case 'g':
      return signed(String(toNumber(v)))
    case 't':
      return String(toBool(v))
    case 'v':
      return v === null || typeof v === 'object' || o.flags.includes('#') ? JSON.stringify(v) : String(v)
    default:
      throw new ValueError(`unsupported format verb "${o.all}": use %s, %d, %v, %q, %f, %x, %t`)
  }
}

/** HCL string functions, by their names in bake files. */
export const TEXT: Readonly<Record<string, HclFunction>> = {
  base64decode: ofText((text) => Buffer.from(text, 'base64').toString('utf8')),
  base64encode: ofText((text) => Buffer.from(text).toString('base64')),
  basename: ofText((path) => posix.basename(path) || '.'),
  byteslen: ofText((text) => Buffer.byteLength(text)),
  chomp: ofText((text) => text.replace(/[\r\n]+$/, '')),
  dirname: ofText((path) => posix.dirname(path)),
  format: ofText((text, ...args) => format(text, args)),
  formatlist: ofText((text, ...args) => {
    const most = Math.max(1, ...args.map((a) => (Array.isArray(a) ? a.length : 1)))
    let size = 0
    return Array.from({ length: most }, (_, i) => {
      const one = format(text, args.map((a) => (Array.isArray(a) ? a[i] : a)) as Value[])
      size += ELEMENT_BYTES + one.length
      checkSize(size)
      return one
    })
  }),
  homedir: () => homedir(),
  indent: (spaces = 0, text = '') => {
    if (toInteger(spaces) < 0) throw new ValueError('the number of spaces must not be negative')
    checkSize(toInteger(spaces))
    return join(toText(text).split('\n'), `\n${' '.repeat(toInteger(spaces))}`)
  },
  join: (separator = '', ...lists) => join(lists.flatMap(toStrings), toText(separator)),
  jsondecode: ofText((text) => {
    const problem = findJsonProblem(text)
    if (problem) throw new ValueError(`invalid JSON at position ${problem.offset}: ${problem.why}`)
    return JSON.parse(text) as Value
  }),
  jsonencode: (v = null) => JSON.stringify(v),
  lower: ofText((text) => text.toLowerCase()),
  md5: hash('md5'),
  regex: (pattern = '', text = '') => {
    const found = expressionOf(toText(pattern)).exec(toText(text))
    if (!found) throw new ValueError(`${JSON.stringify(pattern)} does not match ${JSON.stringify(text)}`)
    return matched(found)
  },
  regex_replace: (text = '', pattern = '', by = '') => {
    const expression = expressionOf(toText(pattern), 'g')
    const references = toText(by).split('$').length - 1
    let size = 0
    for (const [match] of toText(text).matchAll(expression)) {
      size += toText(by).length + references * match.length
      checkSize(size)
    }
    // Go writes ${1} or $1, JavaScript only $1.
    const replacement = toText(by).replace(/\$\{(\w+)\}/g, (_, n) => (/^\d+$/.test(n) ? `$${n}` : `$<${n}>`))
    return toText(text).replace(expression, replacement)
  },
  regexall: (pattern = '', text = '') => [...toText(text).matchAll(expressionOf(toText(pattern), 'g'))].map(matched),
  replace: (text = '', from = '', to = '') =>
    join(from === '' ? ['', ...toText(text), ''] : toText(text).split(toText(from)), toText(to)),
  reverse: ofText((text) => characters(text).reverse().join('')),
  sanitize: ofText((text) => text.replace(/[^a-zA-Z0-9_-]/g, '_')),
  sha1: hash('sha1'),
  sha256: hash('sha256'),
  sha512: hash('sha512'),
  split: (separator = '', text = '') => (toText(text) === '' ? [''] : toText(text).split(toText(separator))),
  strlen: ofText((text) => characters(text).length),
  substr: ofText((text, from = 0, length = -1) => {
    const all = characters(text)
    const start = toInteger(from) < 0 ? Math.max(0, all.length + toInteger(from)) : toInteger(from)
    return all.slice(start, toInteger(length) < 0 ? undefined : start + toInteger(length)).join('')
  }),
  title: ofText((text) => text.replace(/(?<![\p{L}\p{N}])\p{L}/gu, (c) => c.toUpperCase())),
  trim: ofText((text, set = '') => {
    const all = new Set(toText(set))
    const kept = [...text]
    while (kept.length > 0 && all.has(kept[0]!)) kept.shift()
    while (kept.length > 0 && all.has(kept.at(-1)!)) kept.pop()
    return kept.join('')
  }),
  trimprefix: ofText((text, begin = '') => (text.startsWith(toText(begin)) ? text.slice(toText(begin).length) : text)),
  trimspace: ofText((text) => text.trim()),
  trimsuffix: ofText((text, end = '') =>
    toText(end) !== '' && text.endsWith(toText(end)) ? text.slice(0, -toText(end).length) : text,
  ),
  upper: ofText((text) => text.toUpperCase()),
  urlencode: ofText((text) => encodeURIComponent(text).replaceAll('%20', '+')),
  uuidv4: () => randomUUID(),
  csvdecode: ofText((text) => {
    const [head = [], ...rows] = text
      .split(/\r?\n/)
      .filter((line) => line !== '')
      .map((line) => commaFields(line))
    return rows.map((row) => Object.fromEntries(head.map((name, i) => [name, row[i] ?? ''])))
  }),
  compact: (all = []) => toList(all).filter((v) => v !== '' && v !== null),
  distinct: (all = []) => distinct(toList(all)),
}
