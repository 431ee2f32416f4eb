import { chownSync, mkdirSync, readlinkSync, realpathSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { type FieldSchema, withGoFields } from '../common/json-fields.js'
import { readJsonFile } from '../common/json-file.js'

/** The keys that hold a default for `--format`. */
const FORMAT_KEYS = [
  ...['psFormat', 'imagesFormat', 'networksFormat', 'pluginsFormat', 'volumesFormat', 'statsFormat'],
  ...['serviceInspectFormat', 'servicesFormat', 'tasksFormat', 'secretFormat', 'configFormat', 'nodesFormat'],
] as const

/** The docker command's configuration file, shared so that logins work with both clients. */
export interface ConfigFile {
  auths?: Record<string, { auth?: string; identitytoken?: string; username?: string; password?: string }>
  /** The default credential helper (`docker-credential-NAME`); `credHelpers` overrides it. */
  credsStore?: string
  credHelpers?: Record<string, string>
  /** Proxies by the engine's address, or "default". */
  proxies?: Record<string, Partial<Record<'httpProxy' | 'httpsProxy' | 'noProxy' | 'ftpProxy' | 'allProxy', string>>>
  currentContext?: string
  detachKeys?: string
  /** Headers for each request to the engine. */
  HttpHeaders?: Record<string, string>
  pruneFilters?: string[]
  cliPluginsExtraDirs?: string[]
  [other: string]: unknown
}

const STRING = { type: 'string' }
const STRINGS = { type: 'array', items: STRING }
const mapOf = (values: FieldSchema): FieldSchema => ({ type: 'object', additionalProperties: values })
const strings = (names: readonly string[]): Record<string, FieldSchema> =>
  Object.fromEntries(names.map((name) => [name, STRING]))
const struct = (...names: string[]): FieldSchema => ({ type: 'object', properties: strings(names) })

const SCHEMA: FieldSchema = {
  type: 'object',
  properties: {
    ...strings(['credsStore', 'currentContext', 'detachKeys', ...FORMAT_KEYS]),
    auths: mapOf(struct('auth', 'identitytoken', 'username', 'password')),
    credHelpers: mapOf(STRING),
    proxies: mapOf(struct('httpProxy', 'httpsProxy', 'noProxy', 'ftpProxy', 'allProxy')),
    HttpHeaders: mapOf(STRING),
    pruneFilters: STRINGS,
    cliPluginsExtraDirs: STRINGS,
  },
}

/** The directory with docker's configuration, which this command shares. */
export const configDir = (): string => process.env.DOCKER_CONFIG || join(homedir(), '.docker')
/** The directory for what only this command reads. docker removes unknown keys from its own file. */
export const shoalConfigDir = (): string => join(configDir(), 'shoal')
export const configPath = (): string => join(configDir(), 'config.json')

/** Ajv is not used here: loading it takes longer than most commands run. */
function checkTypes(value: unknown, schema: FieldSchema | boolean | undefined, path: readonly string[]): void {
  if (typeof schema !== 'object') return
  const type = Array.isArray(value) ? 'array' : value === null ? 'null' : typeof value
  if (type !== schema.type)
    throw new Error(`${configPath()}: ${path.join('.') || 'the content'} must be a JSON ${schema.type}, not ${type}`)
  if (typeof value !== 'object') return
  const { properties = {}, items, additionalProperties } = schema
  for (const [key, v] of Object.entries(value!))
    checkTypes(v, Object.hasOwn(properties, key) ? properties[key] : (items ?? additionalProperties), [...path, key])
}

/** @throws Error if the file exists and is unreadable or invalid */
function load(): ConfigFile {
  try {
    const config = withGoFields(readJsonFile(configPath(), {}) ?? {}, SCHEMA)
    checkTypes(config, SCHEMA, [])
    return config as ConfigFile
  } catch (caught) {
    const { code, message, syscall } = caught as NodeJS.ErrnoException
    if (code === 'ENOENT' || code === 'ENOTDIR') return {}
    throw new Error(`loading config file: ${syscall ? `${configPath()}: ` : ''}${message}`, { cause: caught })
  }
}

/**
 * Reads the file. Without one, or without access to it, the configuration is empty.
 *
 * @throws Error if it is invalid
 */
export function readConfig(): ConfigFile {
  try {
    return load()
  } catch (caught) {
    if (((caught as Error).cause as NodeJS.ErrnoException).syscall) return {}
    throw caught
  }
}

/** Reads the file for settings that a command can run without. If it is unusable, `warn` gets the reason. */
export function readOptionalConfig(warn: (message: string) => void = () => {}): ConfigFile {
  try {
    return load()
  } catch (caught) {
    warn((caught as Error).message)
    return {}
  }
}

/**
 * Changes the file atomically, so that readers see the old or the new text. It has mode 0600 because of the credentials
 * in it. A symbolic link stays, and its target is changed.
 */
export function changeConfig(change: (c: ConfigFile) => void): void {
  const config = load()
  change(config)
  mkdirSync(configDir(), { recursive: true, mode: 0o700 })
  const path = linkTarget(configPath())
  const before = statSync(path, { throwIfNoEntry: false })
  const fresh = `${path}.${process.pid}`
  try {
    writeFileSync(fresh, `${JSON.stringify(config, null, '\t')}\n`, { mode: 0o600 })
    // Under sudo, the file must remain its owner's.
    if (before && process.getuid?.() === 0) chownSync(fresh, before.uid, before.gid)
    renameSync(fresh, path)
  } finally {
    rmSync(fresh, { force: true })
  }
}

/** Follows symbolic links, also to a file that does not exist yet. `load` has already failed on a loop. */
function linkTarget(path: string): string {
  try {
    return linkTarget(resolve(realpathSync(dirname(path)), readlinkSync(path)))
  } catch {
    return path // not a link
  }
}
