import { Exit } from '../common/exit.js'
import { namedFields } from '../common/named-fields.js'
import type { Value } from './hcl/syntax.js'
import { distinct, isList, isMap, toBool, toList, toMap, toText, ValueError } from './hcl/values.js'

type Kind = 'text' | 'flag' | 'list' | 'map' | 'options'

interface Field {
  readonly kind: Kind
  /** Whether a later value is added to the earlier one and does not replace it. */
  readonly adds?: boolean
}

/**
 * The fields of a target, by their names in bake files. A field of kind `options` has texts like those of the flags of
 * `build`: "type=local,dest=out".
 */
export const FIELDS = {
  description: { kind: 'text' },
  inherits: { kind: 'list', adds: true },
  annotations: { kind: 'list', adds: true },
  attest: { kind: 'options', adds: true },
  context: { kind: 'text' },
  contexts: { kind: 'map' },
  dockerfile: { kind: 'text' },
  'dockerfile-inline': { kind: 'text' },
  args: { kind: 'map' },
  labels: { kind: 'map' },
  tags: { kind: 'list' },
  'cache-from': { kind: 'options', adds: true },
  'cache-to': { kind: 'options' },
  target: { kind: 'text' },
  secret: { kind: 'options', adds: true },
  ssh: { kind: 'options', adds: true },
  platforms: { kind: 'list' },
  output: { kind: 'options' },
  pull: { kind: 'flag' },
  'no-cache': { kind: 'flag' },
  network: { kind: 'text' },
  'no-cache-filter': { kind: 'list', adds: true },
  'shm-size': { kind: 'text' },
  ulimits: { kind: 'list', adds: true },
  call: { kind: 'text' },
  entitlements: { kind: 'list', adds: true },
  'extra-hosts': { kind: 'map' },
} as const satisfies Readonly<Record<string, Field>>

/** The name of a field that a target can have. */
export type FieldName = keyof typeof FIELDS
type FieldType<K extends Kind> = K extends 'text'
  ? string
  : K extends 'flag'
    ? boolean
    : K extends 'map'
      ? Readonly<Record<string, string>>
      : readonly string[]

/** A build as a bake file describes it. */
export type Target = { readonly [N in FieldName]?: FieldType<(typeof FIELDS)[N]['kind']> }

export const isField = (name: string): name is FieldName => Object.hasOwn(FIELDS, name)

/** Fields that are refused, with the reason. Otherwise they would be ignored without a message. */
export const UNSUPPORTED: Readonly<Record<string, string>> = {
  policy: 'policies are not supported',
  resources: 'resource limits for build steps are not supported',
}

const quoted = (text: string): string => (/[",]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text)

/** Turns {type="local",dest="out"} into "type=local,dest=out". */
function optionText(v: Value): string {
  if (!isMap(v)) return toText(v)
  const { id, paths, ...rest } = v
  // An SSH agent is written "ID=PATH,PATH".
  if (paths !== undefined && paths !== null) return `${toText(id ?? 'default')}=${toList(paths).map(toText).join()}`
  const all = { ...(id === undefined ? {} : { id }), ...rest }
  return Object.entries(all)
    .filter(([, value]) => value !== null)
    .map(([name, value]) => quoted(`${name}=${toText(value)}`))
    .join()
}

/** Converts a value from a file to the field's type; undefined if the field counts as missing. @throws ValueError */
export function fieldValue(name: FieldName, v: Value): Target[FieldName] {
  if (v === null) return undefined
  const { kind } = FIELDS[name]
  if (kind === 'text') return toText(v)
  if (kind === 'flag') return toBool(v)
  if (kind === 'map')
    return Object.fromEntries(
      Object.entries(toMap(v)).flatMap(([key, value]) => (value === null ? [] : [[key, toText(value)]])),
    )
  const all = isList(v) ? v : kind === 'options' ? [v] : toList(v)
  const texts = all.filter((item) => item !== null).map(kind === 'options' ? optionText : toText)
  return texts.filter((text) => text !== '')
}

/** Merges two targets. The later one takes precedence. */
export function merged(before: Target, after: Target): Target {
  const out: Record<string, unknown> = { ...before }
  for (const [name, value] of Object.entries(after)) {
    if (value === undefined) continue
    const field: Field = FIELDS[name as FieldName]
    const old = out[name]
    if (field.kind === 'map') out[name] = { ...(old as object), ...(value as object) }
    else if (field.adds && old) out[name] = distinct([...(old as string[]), ...(value as string[])])
    else out[name] = isList(value as Value) ? distinct(value as string[]) : value
  }
  return out as Target
}

const OPTION_SHORT: Readonly<Record<string, (text: string) => object>> = {
  output: (text) => (text === '-' ? { type: 'tar', dest: text } : { type: 'local', dest: text }),
  'cache-from': (ref) => ({ type: 'registry', ref }),
  'cache-to': (ref) => ({ type: 'registry', ref }),
  secret: (id) => ({ id }),
  attest: (type) => ({ type }),
}

/** The output of `--print`: a bake file in JSON, in which no text is an expression. */
export const printableTarget = (target: Target): object =>
  Object.fromEntries(
    Object.entries(target)
      .filter(([name, value]) => name !== 'inherits' && (typeof value !== 'object' || Object.keys(value).length > 0))
      .map(([name, value]) => [name, shownValue(name as FieldName, value)]),
  )

function shownValue(name: FieldName, value: unknown): unknown {
  const plain = (text: string): string => text.replace(/([$%])(?=\{)/g, '$1$1')
  if (typeof value === 'string') return plain(value)
  if (typeof value !== 'object') return value
  if (Array.isArray(value))
    return (value as string[]).map((text) => (FIELDS[name].kind === 'options' ? shownOption(name, text) : plain(text)))
  return Object.fromEntries(Object.entries(value as Record<string, string>).map(([k, v]) => [k, plain(v)]))
}

function shownOption(name: string, text: string): object {
  if (name === 'ssh') {
    const [, id = '', paths = ''] = /^([^=]*)=?(.*)$/.exec(text)!
    return { id, ...(paths ? { paths: paths.split(',') } : {}) }
  }
  return text.includes('=') ? namedFields(name, text) : (OPTION_SHORT[name]?.(text) ?? { type: text })
}

/** Runs `fn` and adds `what` to its error. @throws Exit */
export function checked<T>(what: string, fn: () => T): T {
  try {
    return fn()
  } catch (caught) {
    throw caught instanceof ValueError ? new Exit(1, `${what}: ${caught.message}`) : caught
  }
}
