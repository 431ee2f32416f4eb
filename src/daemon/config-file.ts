import { Ajv, type ValidateFunction } from 'ajv'
import { parseJson, stringifyJson } from '../common/exact-json.js'
import { readFileText } from '../common/file-text.js'
import type { ShoalError } from '../common/index.js'
import { type FieldSchema, withGoFields } from '../common/json-fields.js'
import { parseJsonText, readJsonFile } from '../common/json-file.js'
import { FILE_ONLY, SETTINGS } from './settings.js'

/** The schema of each key of daemon.json. */
export const SCHEMAS = new Map<string, FieldSchema>([
  ['graph', { type: 'string' }],
  ...SETTINGS.map((s): [string, FieldSchema] => [s.key, s.kind.schema]),
  ...FILE_ONLY.map((s): [string, FieldSchema] => [s.key, s.schema]),
])

/** Compiles the schema of daemon.json for the keys that a file has. All keys and the meta-schema would slow each start. */
function validatorFor(file: object): ValidateFunction {
  const properties = Object.fromEntries([...SCHEMAS].filter(([key]) => Object.hasOwn(file, key)))
  const ajv = new Ajv({ allErrors: true, allowUnionTypes: true, meta: false, validateSchema: false })
  return ajv.compile({ type: 'object', properties, additionalProperties: false })
}

/** For dockerd, an empty string selects the default. An empty `group` is the exception: the socket gets no group. */
const HAS_DEFAULT = new Set(SETTINGS.filter((s) => s.kind.initial && s.key !== 'group').map((s) => s.key))
/** dockerd's other names for log levels. */
const LOG_LEVELS: Readonly<Record<string, string>> = { warning: 'warn', trace: 'debug', panic: 'fatal' }

/** The content of daemon.json. */
export interface ConfigFile {
  /** The valid keys. */
  readonly values: Map<string, unknown>
  /** An error for each invalid key, or one for a file that is no JSON object. */
  readonly mistakes: string[]
  /** The paths of unknown fields inside valid keys, which dockerd skips too. */
  readonly unknown: readonly string[]
  /** About invalid values that do not keep the daemon from starting. */
  readonly warnings: readonly string[]
}

/** Reads daemon.json as dockerd does: top-level keys must match exactly, and the fields below them in any case. */
export function readConfigFile(path: string, mustExist: boolean): ConfigFile {
  const empty = (...mistakes: string[]): ConfigFile => ({ values: new Map(), mistakes, unknown: [], warnings: [] })
  const warnings: string[] = []
  let parsed: unknown
  try {
    parsed = readJson(path, warnings)
  } catch (e) {
    const { code, message, fields } = e as ShoalError
    if (code === 'ENOENT' && !mustExist) return empty()
    if (code !== 'badJson') return empty(`unable to read the configuration file ${path}: ${message}`)
    return empty(
      `the configuration file ${path} is not valid JSON: line ${fields.line}, column ${fields.column}: ${fields.why}`,
    )
  }
  if (parsed === null || typeof parsed !== 'object' || Array.isArray(parsed))
    return empty(`the configuration file ${path} must hold a JSON object`)
  const unknown: string[] = []
  const given = Object.fromEntries(
    Object.entries(parsed)
      .filter(([key, v]) => v !== null && !(v === '' && HAS_DEFAULT.has(key)))
      .map(([key, v]) => [key, withGoFields(v, SCHEMAS.get(key) ?? {}, (field) => unknown.push(`${key}.${field}`))]),
  )
  const level = given['log-level']
  if (typeof level === 'string') given['log-level'] = LOG_LEVELS[level.toLowerCase()] ?? level.toLowerCase()
  const values = new Map(Object.entries(given))
  const mistakes: string[] = []
  const validFile = validatorFor(given)
  if (!validFile(given))
    for (const e of validFile.errors ?? []) {
      const isUnknown = e.keyword === 'additionalProperties' && e.instancePath === ''
      const keys = isUnknown ? [String(e.params.additionalProperty)] : pointerKeys(e.instancePath)
      const choices = e.keyword === 'enum' ? ` (${(e.params.allowedValues as unknown[]).join(', ')})` : ''
      mistakes.push(
        isUnknown
          ? `${path}: "${keys[0]}" doesn't match any configuration option`
          : `${path}: ${keys.join('.')} ${e.message}${choices}, not ${JSON.stringify(valueAt(given, keys))}`,
      )
      values.delete(keys[0]!)
    }
  for (const { key, kind } of SETTINGS) {
    if (!kind.fromFile || !values.has(key)) continue
    try {
      values.set(key, kind.fromFile(values.get(key) as never))
    } catch (e) {
      values.delete(key)
      mistakes.push(`${path}: ${key} ${(e as Error).message}`)
    }
  }
  return { values, mistakes, unknown, warnings }
}

/** Ajv has no type for a bigint. Large ulimits become strings, which their schema allows; other numbers are rounded. */
function parseSettings(text: string): unknown {
  const quoteLimit = (key: string, value: unknown): unknown =>
    typeof value === 'bigint' && /^(soft|hard)$/i.test(key) ? String(value) : value
  return JSON.parse(stringifyJson(parseJson(text), quoteLimit))
}

/** Like dockerd, replaces invalid UTF-8. */
function readJson(path: string, warnings: string[]): unknown {
  try {
    return readJsonFile(path, {}, parseSettings)
  } catch (e) {
    const { code, message } = e as ShoalError
    if (code !== 'badEncoding') throw e
    warnings.push(`${message}; invalid bytes are replaced by U+FFFD`)
    return parseJsonText(readFileText(path), path, parseSettings)
  }
}

const pointerKeys = (pointer: string): string[] =>
  pointer
    .split('/')
    .slice(1)
    .map((key) => key.replaceAll('~1', '/').replaceAll('~0', '~'))

const valueAt = (document: unknown, keys: readonly string[]): unknown =>
  keys.reduce<unknown>((v, key) => (v as Record<string, unknown> | undefined)?.[key], document)
