import { decode } from './encoding.js'
import { type Lookup, limitExpansion, substitute, TemplateError } from './interpolation.js'
import { composeError } from './tree.js'

const SPACE = '[\\t\\v\\f\\r \\u0085\\u00a0]'
const EXPORT = new RegExp(`^export${SPACE}+`)
const KEY = new RegExp(`^([\\p{L}\\p{N}_.\\-\\[\\]]*)${SPACE}*([=:]|$)`, 'u')
const ESCAPES: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  '"': '"',
  '\\': '\\',
  // Variables are filled in after this, and $$ stands for a $ there.
  $: '$$',
}

/**
 * Reads KEY=VALUE lines as docker does: with comments, `export`, quotes that may span lines, and variables except in
 * single quotes. A KEY without a value gets the one from `lookup`, or is left out. `warn` is called for values with
 * a variable that is not set, unless `refusesUnset` makes that an error for the KEY. `fallback` has the variables that neither `lookup` nor the file defines.
 *
 * @throws invalid `composeFile` with the line of the mistake
 */
export function parseEnvFile(
  bytes: Uint8Array,
  file: string,
  lookup: Lookup,
  warn: (text: string) => void = () => {},
  fallback: Lookup = () => undefined,
  refusesUnset: (key: string) => boolean = () => false,
): Map<string, string> {
  const out = new Map<string, string>()
  const find = limitExpansion()(
    (name, hasDefault) => lookup(name, hasDefault || out.has(name)) ?? out.get(name) ?? fallback(name),
  )
  const text = decode(bytes, file).replaceAll('\r\n', '\n')
  let line = 1
  const fail = (why: string): never => {
    throw composeError(`${file}:${line}: ${why}`, { file, line, column: 1 })
  }
  const fill = (name: string, value: string): string => {
    try {
      let hasUnset = false
      const filled = substitute(value, find, () => {
        hasUnset = true
      })
      // The variable's name is not shown, since it is often a part of a password.
      if (hasUnset && refusesUnset(name))
        fail(
          `a variable in the value of ${name} is not set, so a part of that value would be lost: set it, or put the value in single quotes to keep a literal $`,
        )
      if (hasUnset)
        warn(
          `${file}:${line}: a variable in the value of ${name} is not set, and defaults to a blank string: set it, or put the value in single quotes to keep a literal $`,
        )
      return filled
    } catch (e) {
      if (e instanceof TemplateError) return fail(e.message)
      throw e
    }
  }
  for (let at = 0; at < text.length;) {
    const end = text.indexOf('\n', at) < 0 ? text.length : text.indexOf('\n', at)
    const raw = text.slice(at, end)
    const content = raw.trimStart()
    const start = at + raw.length - content.length
    if (content === '' || content.startsWith('#')) {
      at = end + 1
      line++
      continue
    }
    const exported = EXPORT.exec(content)?.[0].length ?? 0
    const key = KEY.exec(content.slice(exported))
    if (!key) fail(`${JSON.stringify(content)} is not KEY=VALUE: a key has letters, digits, _ . - and no spaces`)
    const [head, name, sign] = key!
    const from = start + exported + head.length
    if (sign === '') {
      const value = lookup(name!)
      if (value !== undefined) out.set(name!, value)
      at = end + 1
      line++
      continue
    }
    const value = text.slice(from, end).replace(new RegExp(`^${SPACE}+`), '')
    const quote = value[0]
    if (quote !== '"' && quote !== "'") {
      out.set(name!, fill(name!, value.split(' #')[0]!.trimEnd()))
      at = end + 1
      line++
      continue
    }
    const open = end - value.length
    const close = closingQuote(text, open)
    if (close < 0) fail(`the quote of ${name} is not closed`)
    const inner = text.slice(open + 1, close)
    out.set(name!, quote === '"' ? fill(name!, unescaped(inner)) : inner.replaceAll("\\'", "'"))
    line += inner.split('\n').length - 1
    at = close + 1
  }
  return out
}

/**
 * Reads KEY=VALUE lines without quotes and variables (`format: raw`).
 *
 * @throws invalid `composeFile` with the line of the mistake
 */
export function parseRawEnvFile(bytes: Uint8Array, file: string, lookup: Lookup): Map<string, string> {
  const out = new Map<string, string>()
  for (const [i, full] of decode(bytes, file).split(/\r?\n/).entries()) {
    const line = full.trimStart()
    if (line === '' || line.startsWith('#')) continue
    const equals = line.indexOf('=')
    const name = equals < 0 ? line : line.slice(0, equals)
    if (name === '' || /\s/.test(name))
      throw composeError(`${file}:${i + 1}: ${JSON.stringify(name)} cannot be a variable's name`, {
        file,
        line: i + 1,
        column: 1,
      })
    const value = equals < 0 ? lookup(name) : line.slice(equals + 1)
    if (value !== undefined) out.set(name, value)
  }
  return out
}

/** Writes variables so that `parseEnvFile` reads the same values. It quotes no more than it has to, for other programs. */
export const envFileText = (variables: ReadonlyMap<string, string>): string =>
  [...variables].map(([name, value]) => `${name}=${quoted(value)}\n`).join('')

/** Shells, Node.js and Compose agree on the text between single quotes, and on line ends between any quotes. */
function quoted(value: string): string {
  if (/^[\w@%+=:,./-]*$/.test(value)) return value
  // A backslash at the end would escape the closing quote.
  if (!/['\r]/.test(value) && closingQuote(`'${value}'`, 0) > 0) return `'${value}'`
  return `"${value.replaceAll(/["$\\]/g, '\\$&').replaceAll('\r', '\\r')}"`
}

function closingQuote(text: string, open: number): number {
  for (let i = open + 1; i < text.length; i++) {
    if (text[i] === '\\') i++
    else if (text[i] === text[open]) return i
  }
  return -1
}

const unescaped = (text: string): string =>
  text.replaceAll(/\\([abcfnrtv$"\\]|0[0-7]{0,3})/g, (all, c: string) =>
    c[0] === '0'
      ? c.length === 4
        ? String.fromCharCode(Number.parseInt(c.slice(1), 8) & 0xff)
        : all
      : (ESCAPES[c] ?? all),
  )
