import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { parseJsonText } from '../common/json-file.js'
import { type ConfigFile, readConfig } from './config-file.js'

/** The key under which logins to Docker Hub are stored. */
export const HUB = 'https://index.docker.io/v1/'

/** A user's login to a registry. */
export interface Login {
  readonly username: string
  /** A password or access token; "" if there is an identity token. */
  readonly password: string
  readonly identityToken: string
}

/** What a credential helper prints, with status 1, if it has no login for a registry. */
const NOT_FOUND = /credentials not found|no credentials/i
/** The user name under which helpers store an identity token. */
const TOKEN_USER = '<token>'

/**
 * Runs `docker-credential-NAME`, with docker's protocol on standard input and output. Null if it has no such login.
 * Throws with its message if it fails.
 */
function runHelper(helper: string, action: 'get' | 'store' | 'erase' | 'list', input: string): string | null {
  const program = `docker-credential-${helper}`
  const run = spawnSync(program, [action], { input, encoding: 'utf8', stdio: ['pipe', 'pipe', 'inherit'] })
  if (run.error) {
    const isMissing = (run.error as NodeJS.ErrnoException).code === 'ENOENT'
    throw new Error(
      `credential helper ${program}: ${isMissing ? 'not found in PATH; install it, or remove it from config.json' : run.error.message}`,
    )
  }
  const output = run.stdout.trim()
  if (run.status === 0) return output
  if (NOT_FOUND.test(output)) return null
  throw new Error(`credential helper ${program} ${action}: ${output || `status ${run.status}`}`)
}

const isInPath = (program: string): boolean =>
  (process.env.PATH ?? '').split(':').some((dir) => dir !== '' && existsSync(join(dir, program)))

/** The system's store, for a user who never logged in anywhere; docker does the same. */
function detectedStore(config: ConfigFile): string {
  const isUsed = config.credsStore || Object.keys({ ...config.credHelpers, ...config.auths }).length > 0
  if (isUsed) return config.credsStore ?? ''
  const name = isInPath('pass') ? 'pass' : 'secretservice'
  return isInPath(`docker-credential-${name}`) ? name : ''
}

/** The helper for a registry: its own from `credHelpers`, else `credsStore`; "" means the configuration file. */
export function helperOf(config: ConfigFile, registry: string): string {
  const names = registry === HUB ? [HUB, 'index.docker.io', 'docker.io'] : [registry]
  const own = names.map((n) => config.credHelpers?.[n]).find((h) => h !== undefined)
  return own ?? config.credsStore ?? ''
}

const hostOf = (registry: string): string => registry.replace(/^https?:\/\//, '').replace(/\/.*$/, '')

type Auths = NonNullable<ConfigFile['auths']>

/** The entry of a registry. Old clients wrote some as addresses. */
const entryOf = (auths: Auths, registry: string): Auths[string] | undefined =>
  auths[registry] ?? Object.entries(auths).find(([name]) => name !== HUB && hostOf(name) === registry)?.[1]

function loginOf(entry: Auths[string] | undefined): Login | null {
  if (!entry?.auth && !entry?.identitytoken && !entry?.username) return null
  const [username = '', ...password] = Buffer.from(entry.auth ?? '', 'base64')
    .toString('utf8')
    .split(':')
  return {
    username: entry.username ?? username,
    // Old clients padded the password with NULs.
    password: entry.password ?? password.join(':').replace(/\0+$/, ''),
    identityToken: entry.identitytoken ?? '',
  }
}

/** DOCKER_AUTH_CONFIG has `{"auths":{...}}`, which CI systems pass on. It takes precedence over everything else. */
function authsOfEnvironment(): Auths {
  const text = process.env.DOCKER_AUTH_CONFIG
  if (!text) return {}
  return (parseJsonText(text, 'DOCKER_AUTH_CONFIG is not valid JSON') as ConfigFile | null)?.auths ?? {}
}

/** The user's login to a registry; null if there is none. Throws if a helper fails. */
export function findLogin(registry: string): Login | null {
  const given = loginOf(entryOf(authsOfEnvironment(), registry))
  if (given) return given
  const config = readConfig()
  const helper = helperOf(config, registry)
  if (!helper) return loginOf(entryOf(config.auths ?? {}, registry))
  const output = runHelper(helper, 'get', registry)
  if (output === null) return null
  const { Username, Secret } = JSON.parse(output) as { Username?: string; Secret?: string }
  if (!Secret) return null
  return Username === TOKEN_USER
    ? { username: '', password: '', identityToken: Secret }
    : { username: Username ?? '', password: Secret, identityToken: '' }
}

/** All registries for which there is a login. */
export function knownRegistries(): string[] {
  const config = readConfig()
  const stored = config.credsStore ? runHelper(config.credsStore, 'list', '') : null
  return [
    ...new Set([
      ...Object.keys(authsOfEnvironment()),
      ...Object.keys(config.credHelpers ?? {}),
      ...Object.keys((stored ? JSON.parse(stored) : {}) as object),
      ...Object.keys(config.auths ?? {}),
    ]),
  ]
}

/**
 * Stores a login in the user's helper or in the file. Returns false if it is in the file, where everyone who may read
 * the file sees it.
 */
export function storeLogin(config: ConfigFile, registry: string, login: Login): boolean {
  const detected = detectedStore(config)
  if (detected) config.credsStore = detected
  const helper = helperOf(config, registry)
  const { username, password, identityToken } = login
  if (helper)
    runHelper(
      helper,
      'store',
      JSON.stringify({
        ServerURL: registry,
        Username: identityToken ? TOKEN_USER : username,
        Secret: identityToken || password,
      }),
    )
  const auth = Buffer.from(`${username}:${identityToken ? '' : password}`).toString('base64')
  const entry = helper ? {} : { auth, ...(identityToken && { identitytoken: identityToken }) }
  config.auths = { ...config.auths, [registry]: entry }
  return helper !== ''
}

/** Removes a login from helper and file, under all names that clients have used. */
export function eraseLogin(config: ConfigFile, registry: string): void {
  const helper = helperOf(config, registry)
  if (helper) runHelper(helper, 'erase', registry)
  const names = [registry, `http://${registry}`, `https://${registry}`]
  config.auths = Object.fromEntries(Object.entries(config.auths ?? {}).filter(([name]) => !names.includes(name)))
}
