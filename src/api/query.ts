import { type Int64, invalid, parseLenientTimeMs, parseUserTimeMs, toInt64 } from '../common/index.js'
import { checkNumber } from './body.js'
import { parseClientJson } from './client-json.js'

/** The query of a request, as it was parsed. */
export type Query = Readonly<Record<string, string | string[] | undefined>>

/**
 * The first value, if a parameter is given twice. Go does the same, and docker-py relies on it: it puts its own
 * `dockerfile` before the user's.
 */
const first = (v: string | string[] | undefined): string | undefined => (Array.isArray(v) ? v[0] : v)

/** A parameter as it was sent; empty if it was not. */
export const text = (q: Query, name: string): string => first(q[name]) ?? ''
/** A parameter that may be given several times, in their order. */
export const list = (q: Query, name: string): string[] => {
  const v = q[name]
  return v === undefined ? [] : Array.isArray(v) ? v : [v]
}

/** Reads a flag as dockerd does: absent, "", 0, no, false and none are false; everything else is true. */
export function bool(q: Query, name: string, absent = false): boolean {
  const v = first(q[name])
  if (v === undefined) return absent
  return !['', '0', 'no', 'false', 'none'].includes(v.trim().toLowerCase())
}

/** A whole number, or `absent` when it is not given. */
export function int<T>(q: Query, name: string, absent: T): number | T {
  const v = first(q[name])
  if (v === undefined || v === '') return absent
  if (!/^-?\d+$/.test(v)) throw invalid('badParameter', `parameter ${name}: "${v}" is not a whole number`)
  return Number(v)
}

/** The same for a field that is an int64; 0 when it is not given. */
export function int64(q: Query, name: string): Int64 {
  const rounded = int(q, name, 0)
  return Number.isSafeInteger(rounded) ? rounded : checkNumber(toInt64(text(q, name)), 'int64', `parameter ${name}`)
}

/** Reads a time as `parseUserTime` or `parseLenientTimeMs` does. Returns ms since 1970; null if it is not given. */
export function timestamp(q: Query, name: string, nowMs: number): number | null {
  const v = first(q[name])
  if (v === undefined || v === '' || v === '0') return null
  return parseTimestamp(v, nowMs, name)
}

/** Like `timestamp`, for a value that was read already. `name` is used in the message. @throws invalid `badParameter` */
export function parseTimestamp(v: string, nowMs: number, name: string): number {
  // A bare date is midnight in UTC, whatever the daemon's time zone is.
  const ms = parseUserTimeMs(/^\d{4}-\d\d-\d\d$/.test(v) ? `${v}Z` : v, nowMs) ?? parseLenientTimeMs(v)
  if (ms === null)
    throw invalid(
      'badParameter',
      `parameter ${name}: "${v}" is not a time; use seconds since 1970, RFC 3339 or a duration such as 10m`,
    )
  return ms
}

/** The filters of a list, from their names to the accepted values. Both forms that clients send are read. */
export class Filters {
  constructor(private readonly map: ReadonlyMap<string, readonly string[]>) {}

  static parse(q: Query, accepted: readonly string[]): Filters {
    const raw = text(q, 'filters')
    const map = new Map<string, string[]>()
    if (raw !== '') {
      let parsed: unknown
      try {
        parsed = parseClientJson(raw)
      } catch {
        throw invalid('badFilter', `invalid filter: "${raw.slice(0, 100)}" is not JSON`)
      }
      if (parsed === null || typeof parsed !== 'object' || Array.isArray(parsed))
        throw invalid('badFilter', 'invalid filter: not a JSON object')
      for (const [key, value] of Object.entries(parsed)) {
        if (!accepted.includes(key)) throw invalid('badFilter', `invalid filter '${key}'`)
        if (Array.isArray(value)) map.set(key, value.map(String))
        else if (value && typeof value === 'object') {
          map.set(
            key,
            Object.entries(value)
              .filter(([, on]) => on === true)
              .map(([v]) => v),
          )
        } else throw invalid('badFilter', `invalid filter '${key}': its values must be a list or a map`)
      }
    }
    return new Filters(map)
  }

  has(key: string): boolean {
    return (this.map.get(key)?.length ?? 0) > 0
  }

  values(key: string): readonly string[] {
    return this.map.get(key) ?? []
  }

  entries(): [string, readonly string[]][] {
    return [...this.map].filter(([, v]) => v.length > 0)
  }

  /** Whether there is no such filter, or one of its values is equal. */
  exact(key: string, value: string): boolean {
    return !this.has(key) || this.values(key).includes(value)
  }

  /** @throws invalid `badFilter` if a value is none of the accepted ones */
  oneOf(key: string, accepted: readonly string[]): void {
    this.each(key, (v) => accepted.includes(v), `it can be ${accepted.join(', ')}`)
  }

  /** @throws invalid `badFilter` if a value does not fit; `rule` tells the client what fits */
  each(key: string, holds: (value: string) => boolean, rule: string): void {
    const bad = this.values(key).find((v) => !holds(v))
    if (bad !== undefined) throw invalid('badFilter', `invalid filter '${key}=${bad}': ${rule}`)
  }

  /** Whether there is no such filter, or the text contains one of its values. */
  contains(key: string, value: string): boolean {
    return !this.has(key) || this.values(key).some((v) => value.includes(v))
  }

  prefix(key: string, value: string): boolean {
    return !this.has(key) || this.values(key).some((v) => value.startsWith(v))
  }

  /** Docker's filter for names: a regular expression that may match anywhere, or plain text if it is none. */
  name(key: string, value: string): boolean {
    if (!this.has(key)) return true
    return this.values(key).some((v) => {
      try {
        return new RegExp(v).test(value)
      } catch {
        return value.includes(v)
      }
    })
  }

  /** Whether all values, "key" or "key=value", match the labels. */
  labels(key: string, labels: Readonly<Record<string, string>> | null | undefined): boolean {
    return this.values(key).every((want) => matchesLabel(want, labels ?? {}))
  }

  /** For the filter "label!" of prune: whether no value matches the labels. */
  notLabels(key: string, labels: Readonly<Record<string, string>> | null | undefined): boolean {
    return !this.values(key).some((want) => matchesLabel(want, labels ?? {}))
  }

  bool(key: string, absent: boolean): boolean {
    const v = this.values(key)
    if (v.length === 0) return absent
    if (v.some((x) => ['1', 'true', 't', 'True', 'TRUE'].includes(x))) return true
    if (v.some((x) => ['0', 'false', 'f', 'False', 'FALSE'].includes(x))) return false
    throw invalid('badFilter', `invalid filter '${key}=[${v.join(' ')}]'`)
  }
}

function matchesLabel(want: string, labels: Readonly<Record<string, string>>): boolean {
  const eq = want.indexOf('=')
  return eq < 0 ? want in labels : labels[want.slice(0, eq)] === want.slice(eq + 1)
}

/** Width and height of a terminal, in characters. */
export function terminalSize(q: Query): { width: number; height: number } {
  const [height, width] = [int(q, 'h', null), int(q, 'w', null)]
  if (height === null || width === null)
    throw invalid(
      'badParameter',
      'parameters h and w are needed: the height and the width of the terminal in characters',
    )
  for (const n of [height, width])
    if (n < 0 || n > 65535) throw invalid('badParameter', `parameters h and w: ${n} is not between 0 and 65535`)
  return { width, height }
}
