import { TemplateError } from './error.js'
import { show, sprint, sprintf, typeName } from './format.js'

/** A function that templates can call. Its `length` is the least number of arguments. */
export type TemplateFunction = (...args: unknown[]) => unknown

/** Whether a value is not empty, as `if` decides it. */
export function isTrue(v: unknown): boolean {
  if (Array.isArray(v)) return v.length > 0
  return typeof v === 'object' && v !== null ? Object.keys(v).length > 0 : Boolean(v)
}

/** An element of a list, string or map. A map of strings has "" for every missing key, and so has a nil map. */
function element(of: unknown, key: unknown): unknown {
  if (typeof of === 'string') return Buffer.from(of)[Number(key)]
  if (of === null && typeof key === 'string') return ''
  if (typeof of !== 'object' || of === null) return undefined
  if (Object.hasOwn(of, String(key))) return (of as Record<string, unknown>)[String(key)]
  return !Array.isArray(of) && Object.values(of).every((x) => typeof x === 'string') ? '' : undefined
}

function slice(v: unknown, from: unknown = 0, to: unknown = Number.POSITIVE_INFINITY): unknown {
  if (Array.isArray(v)) return v.slice(Number(from), Number(to))
  if (typeof v !== 'string') throw new TemplateError(`can't slice item of type ${typeName(v)}`)
  return Buffer.from(v).subarray(Number(from), Number(to)).toString()
}

const isEqual = (a: unknown, b: unknown): boolean => (a ?? null) === (b ?? null)
const isLess = (a: unknown, b: unknown): boolean => (a as number) < (b as number)
const hex = (code: number, length: number): string => code.toString(16).toUpperCase().padStart(length, '0')

const HTML: Readonly<Record<string, string>> = {
  '\0': '\uFFFD',
  '"': '&#34;',
  "'": '&#39;',
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
}

/** The predefined functions of text/template, except `and` and `or`, which do not evaluate all their arguments. */
export const BUILTINS: Readonly<Record<string, TemplateFunction>> = {
  call: (fn, ...args) => {
    if (typeof fn !== 'function') throw new TemplateError(`non-function of type ${typeName(fn)}`)
    return fn(...args)
  },
  html: (...args) => sprint(args).replace(/[\0"'&<>]/g, (c) => HTML[c]!),
  js: (...args) =>
    sprint(args).replace(/[\\'"<>&=]|(?![ \x7f])[\p{C}\p{Z}]/gu, (c) =>
      '\\\'"'.includes(c) ? `\\${c}` : `\\u${hex(c.codePointAt(0)!, 4)}`,
    ),
  urlquery: (...args) =>
    Buffer.from(sprint(args))
      .toString('latin1')
      .replace(/[^\w.~-]/g, (c) => (c === ' ' ? '+' : `%${hex(c.charCodeAt(0), 2)}`)),
  index: (v, ...keys) => keys.reduce(element, v),
  slice,
  len: (v) => (typeof v === 'string' ? Buffer.byteLength(v) : typeof v === 'object' ? Object.keys(v ?? {}).length : 0),
  not: (v) => !isTrue(v),
  print: (...args) => sprint(args),
  printf: (format, ...args) => sprintf(show(format), args),
  println: (...args) => `${args.map(show).join(' ')}\n`,
  eq: (a, b, ...more) => [b, ...more].some((x) => isEqual(a, x)),
  ne: (a, b) => !isEqual(a, b),
  lt: isLess,
  le: (a, b) => isLess(a, b) || isEqual(a, b),
  gt: (a, b) => isLess(b, a),
  ge: (a, b) => isLess(b, a) || isEqual(a, b),
}
