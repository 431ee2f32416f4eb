import { goDuration, parseExactDuration } from '../common/duration.js'
import { clampInteger, type Int64, type IntegerType, isInRange, parseInt64, rangeText } from '../common/int64.js'
import { parseExactSize } from '../common/size.js'
import { numberText, scalarText } from './scalar.js'
import { byText, jsonText, kind, naturalOrder, type Schema } from './schema.js'
import { shellWords } from './shell-words.js'
import { type DocumentPath, isMapping, type Tree } from './tree.js'
import { singlePrecision } from './units.js'

const scalar = <T extends string | Int64 | boolean>(read: (v: Tree, at: DocumentPath) => T, zero: T): Schema<T> => ({
  read,
  json: (v) => (typeof v === 'string' ? jsonText(v) : String(v)),
  yaml: (v) => v,
  isZero: (v) => v === zero,
})

/** A field for which a missing value and zero are different: it is written whenever it was given. */
export const given = <T>(shape: Schema<T>): Schema<T> => ({ ...shape, isZero: () => false })

/** A field that is always written, with `initial` if the file does not have it. */
export const always = <T>(shape: Schema<T>, initial: T): Schema<T> => ({
  ...shape,
  isZero: () => false,
  initial,
  absent: shape.json(initial),
})

/** A string. Numbers must be quoted. */
export const text = scalar(
  (v, at) =>
    typeof v === 'string'
      ? v
      : at.fail(`must be a string, not ${kind(v)}${isMapping(v) || Array.isArray(v) ? '' : ': write it in quotes'}`),
  '',
)
/** A string, or a number that is converted to one. */
export const textOrNumber = scalar((v, at) => (typeof v === 'number' ? numberText(v) : text.read(v, at)), '')

/** One of a few words. */
export const oneOf = (...words: readonly string[]): Schema<string> => ({
  ...text,
  read: (v, at) => {
    const word = text.read(v, at)
    return words.includes(word) ? word : at.fail(`${JSON.stringify(word)} is not one of ${words.join(', ')}`)
  },
})

const BOOLEANS: Readonly<Record<string, boolean>> = {
  true: true,
  y: true,
  yes: true,
  on: true,
  false: false,
  n: false,
  no: false,
  off: false,
}
/** A boolean. YAML 1.1 values such as yes and off are accepted. */
export const flag = scalar((v, at): boolean => {
  const read = typeof v === 'string' ? BOOLEANS[v.toLowerCase()] : v
  return typeof read === 'boolean' ? read : at.fail(`must be true or false, not ${kind(v)}`)
}, false)

/** A number, rounded to single precision as docker does. */
export const decimal = scalar((v, at): number => {
  const n = typeof v === 'string' && v.trim() !== '' ? Number(v) : v
  return typeof n === 'number' && Number.isFinite(n) ? singlePrecision(n) : at.fail(`must be a number, not ${kind(v)}`)
}, 0)

/** A whole number. */
export const whole = scalar((v, at): number => {
  const n = typeof v === 'string' && /^[-+]?\d+$/.test(v) ? Number(v) : v
  return typeof n === 'number' && Number.isSafeInteger(n) ? n : at.fail(`must be a whole number, not ${kind(v)}`)
}, 0)

/** A whole number for a 64-bit field of the Engine API. */
const integer = (type: IntegerType): Schema<Int64> =>
  scalar<Int64>((v, at) => {
    if (typeof v !== 'string' || !/^[-+]?\d{16,}$/.test(v)) return whole.read(v, at)
    return parseInt64(v, type) ?? at.fail(`must be a whole number ${rangeText(type)}, not ${v}`)
  }, 0)
export const int64 = integer('int64')
export const uint64 = integer('uint64')

/** A size in bytes, such as 512m. -1 means no limit. */
export const size: Schema<Int64> = {
  read: (v, at) => {
    const n = typeof v === 'string' ? (v === '-1' ? -1 : parseExactSize(v)) : v
    return (typeof n === 'number' || typeof n === 'bigint') && isInRange(n, 'int64')
      ? clampInteger(n, 'int64')
      : at.fail(`must be a size such as 512m or 2g, not ${kind(v)}`)
  },
  json: (v) => `"${v}"`,
  yaml: (v) => String(v),
  isZero: (v) => v === 0,
}

/** A duration in nanoseconds, such as 1m30s. */
export const duration: Schema<Int64> = {
  read: (v, at) => {
    const n = typeof v === 'string' ? parseExactDuration(v) : null
    return n ?? at.fail(`must be a duration with a unit, such as 90s or 1m30s, not ${kind(v)}`)
  },
  json: (v) => jsonText(goDuration(v)),
  yaml: goDuration,
  isZero: (v) => v === 0,
}

/** The permission bits of a file, such as 0440. */
export const fileMode: Schema<number> = {
  read: (v, at) => {
    const n =
      typeof v === 'string' ? (/^(0o)?[0-7]+$/.test(v) ? Number.parseInt(v.replace('0o', ''), 8) : Number.NaN) : v
    return typeof n === 'number' && n >= 0 && n <= 0o7777
      ? n
      : at.fail(`must be permission bits such as 0440, not ${kind(v)}`)
  },
  json: String,
  yaml: (v) => v,
  isZero: () => false,
}

const sorted = <T>(v: Readonly<Record<string, T>>): string[] => Object.keys(v).sort(naturalOrder)

function pairs<T>(nothing: T, alone: T): Schema<Readonly<Record<string, string | T>>> {
  return {
    read: (v, at) => {
      const out: Record<string, string | T> = {}
      if (isMapping(v))
        for (const [k, e] of Object.entries(v)) {
          if (Array.isArray(e) || isMapping(e)) return at.down(v, k).fail(`must be a string, not ${kind(e)}`)
          out[k] = e === null ? nothing : scalarText(e)
        }
      else if (Array.isArray(v))
        for (const [i, e] of v.entries()) {
          if (typeof e === 'object') return at.down(v, i).fail(`must be KEY=VALUE, not ${kind(e)}`)
          const pair = scalarText(e)
          const equals = pair.indexOf('=')
          const key = equals < 0 ? pair : pair.slice(0, equals)
          if (key === '' || /\s$/.test(key)) at.down(v, i).fail(`${JSON.stringify(pair)}: unexpected space before =`)
          out[key] = equals < 0 ? alone : pair.slice(equals + 1)
        }
      else at.fail(`must be a mapping or a list of KEY=VALUE, not ${kind(v)}`)
      return out
    },
    json: (v) =>
      `{${Object.keys(v)
        .sort(byText)
        .map((k) => `${jsonText(k)}:${v[k] === null ? 'null' : jsonText(String(v[k]))}`)
        .join(',')}}`,
    yaml: (v) => new Map(sorted(v).map((k) => [k, v[k]])),
    isZero: (v) => Object.keys(v).length === 0,
  }
}

/** A map of strings, such as labels and options. */
export const texts = pairs<string>('', '')
/**
 * Environment variables. For null the value is taken from the environment of the command; without one there, the
 * variable is not set.
 */
export const environment = pairs<string | null>(null, null)

/** A command as a list of words. A single text is split as in a shell. An empty list differs from a missing one. */
export const command: Schema<readonly string[]> = {
  read: (v, at) => {
    if (typeof v === 'string')
      return shellWords(v) ?? at.fail(`${JSON.stringify(v)} has an unclosed quote or bracket: use the list form`)
    if (!Array.isArray(v)) return at.fail(`must be a string or a list, not ${kind(v)}`)
    return v.map((w, i) => text.read(w, at.down(v, i)))
  },
  json: (v) => `[${v.map(jsonText).join(',')}]`,
  yaml: (v) => [...v],
  isZero: () => false,
  absent: 'null',
}

/** A string or a list of strings. */
export const stringOrList: Schema<readonly string[]> = {
  ...command,
  read: (v, at) => (typeof v === 'string' ? [v] : command.read(v, at)),
  isZero: (v) => v.length === 0,
  absent: undefined as never,
}

/**
 * Host names with their addresses, as texts "NAME=ADDRESS". As in `docker stack deploy`, a list keeps its order and a
 * mapping is sorted. Docker compose sorts both, in its output and for its hash.
 */
export const hosts: Schema<readonly string[]> = {
  read: (v, at) => {
    const out: string[] = []
    const add = (name: string, address: string, here: DocumentPath): void => {
      if (name === '' || /[:=]/.test(name)) here.fail(`${JSON.stringify(name)} is not a valid hostname`)
      for (const one of address.split(',')) out.push(`${name}=${one.replace(/^\[(.+)\]$/, '$1')}`)
    }
    if (isMapping(v))
      for (const [k, e] of Object.entries(v))
        for (const one of Array.isArray(e) ? e : [e]) add(k, scalarText(one as string), at.down(v, k))
    else if (Array.isArray(v))
      for (const [i, e] of v.entries()) {
        const m = /^([^=]*)=(.*)$/s.exec(String(e)) ?? /^([^:]*):(.*)$/s.exec(String(e))
        if (!m) return at.down(v, i).fail(`${JSON.stringify(e)} has no address: write NAME=ADDRESS`)
        add(m[1]!, m[2]!, at.down(v, i))
      }
    else at.fail(`must be a mapping or a list of NAME=ADDRESS, not ${kind(v)}`)
    return isMapping(v) ? out.sort(byText) : out
  },
  json: (v) => `[${[...v].sort(byText).map(jsonText).join(',')}]`,
  yaml: (v) => [...v].sort(byText),
  isZero: (v) => v.length === 0,
}
