// Clients write the same service in several ways: with or without defaults, in another order, with a slash after a path.
// The rules here name fields in lower case, so that they apply both to the Engine API's JSON and to stored messages.
import { posix } from 'node:path'
import { stringifyJson } from '../exact-json.js'

/** The delay that Docker's clients show as default, in ms. */
export const DEFAULT_RESTART_DELAY_MS = 5_000
/** The engine's stop timeout for a task without a grace period, in ms. */
export const DEFAULT_STOP_GRACE_MS = 10_000

/**
 * A service's specification, or a part of it, in a form in which two with the same meaning have the same JSON. Undefined if
 * it has only defaults. It is for comparing, not for storing.
 */
export const normalForm = (spec: object | null | undefined): unknown => normalize(spec, '', '')

/** Whether two specifications, or the same part of each, have the same meaning. */
export const isEquivalent = (a: object | null | undefined, b: object | null | undefined): boolean =>
  stringifyJson(normalForm(a)) === stringifyJson(normalForm(b))

/** An image's name as docker writes it into a service: without docker.io and library, and with a tag. */
export function serviceImageName(image: string): string {
  const short = image.replace(/^(?:index\.)?docker\.io\/(?:library\/)?/, '')
  return short.includes('@') || short.lastIndexOf(':') > short.lastIndexOf('/') ? short : `${short}:latest`
}

/** By "field" or "parent.field". */
type Rules<T> = Readonly<Record<string, T>>

/** The values that mean the same as a missing field, where those are not zero and false. */
const DEFAULTS: Rules<readonly unknown[]> = {
  condition: ['any', 0],
  failureaction: ['pause', 0],
  'file.mode': [0o444],
  gid: ['0'],
  init: [],
  isolation: ['default'],
  maxconcurrent: [1, 0],
  memoryswappiness: [],
  mode: ['vip', 0],
  monitor: [],
  order: ['stop-first', 0],
  parallelism: [],
  protocol: ['tcp', 0],
  publishmode: ['ingress', 0],
  replicas: [1],
  'restart.delay': [DEFAULT_RESTART_DELAY_MS * 1e6],
  'restartpolicy.delay': [DEFAULT_RESTART_DELAY_MS * 1e6],
  runtime: ['container'],
  stopgraceperiod: [DEFAULT_STOP_GRACE_MS * 1e6],
  swapbytes: [],
  totalcompletions: [1, 0],
  uid: ['0'],
}
const ZERO: readonly unknown[] = [0, false]

/** Maps whose keys are the user's. Every entry counts, also an empty one. */
const MAPS: ReadonlySet<string> = new Set(['driveropts', 'labels', 'options', 'sysctls', 'volumelabels'])
const isMap = (parent: string, field: string): boolean =>
  MAPS.has(field) || (parent === 'compose' && field === 'annotations')

const cleanPath = (path: string): string => (path.startsWith('/') ? posix.resolve(path) : path)
const capability = (name: string): string => name.toUpperCase().replace(/^CAP_/, '')

const TEXTS: Rules<(text: string) => string> = {
  capabilityadd: capability,
  capabilitydrop: capability,
  dir: cleanPath,
  image: serviceImageName,
  'mounts.source': cleanPath,
  'mounts.target': cleanPath,
}

type ListRule = (entries: readonly unknown[]) => unknown[]

const byKey = ([a]: [string, unknown], [b]: [string, unknown]): number => (a < b ? -1 : a > b ? 1 : 0)
/** Entries with the same key keep their order. */
const sortedBy =
  (key: (entry: unknown) => string): ListRule =>
  (entries) =>
    entries
      .map((entry): [string, unknown] => [key(entry), entry])
      .sort(byKey)
      .map(([, entry]) => entry)
const unordered = sortedBy((entry) => stringifyJson(entry))
const unique: ListRule = (entries) => [...new Set(entries)]
const set: ListRule = (entries) => unordered(unique(entries))

const LISTS: Rules<ListRule> = {
  aliases: set,
  capabilityadd: set,
  capabilitydrop: set,
  configs: unordered,
  constraints: set,
  env: sortedBy((variable) => String(variable).split('=')[0]!),
  groups: set,
  hosts: sortedBy((line) => String(line).replace(/^\S+ /, '')),
  mounts: unordered,
  nameservers: unique,
  networks: unordered,
  platforms: unordered,
  ports: unordered,
  search: unique,
  secrets: unordered,
  ulimits: unordered,
}

function normalize(value: unknown, parent: string, field: string): unknown {
  if (value === null || value === undefined || value === '') return undefined
  const rule = <T>(rules: Rules<T>): T | undefined => rules[`${parent}.${field}`] ?? rules[field]
  if (typeof value !== 'object') {
    if ((rule(DEFAULTS) ?? ZERO).includes(value)) return undefined
    return typeof value === 'string' ? (rule(TEXTS)?.(value) ?? value) : value
  }
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64') || undefined
  if (Array.isArray(value)) {
    const entries = value.map((entry) => normalize(entry, parent, field) ?? '')
    return entries.length > 0 ? (rule(LISTS)?.(entries) ?? entries) : undefined
  }
  const entries = Object.entries(value)
    .map(([k, v]): [string, unknown] => [
      k,
      isMap(parent, field) ? String(v ?? '') : normalize(v, field, k.toLowerCase()),
    ])
    .filter(([, v]) => v !== undefined)
  // A service's mode is given by which of its fields is present.
  return entries.length > 0 || parent === 'mode' ? Object.fromEntries(entries.sort(byKey)) : undefined
}
