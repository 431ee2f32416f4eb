import { withoutControls } from '../common/printable.js'
import { findLogin, HUB, knownRegistries } from './credential-store.js'

export { HUB }

/** The registry of a reference: its first part, if that looks like a host. */
export function registryOf(reference: string): string {
  const first = reference.split('/')[0]!
  const isHost = reference.includes('/') && (/[.:]/.test(first) || first === 'localhost')
  return isHost && !['docker.io', 'index.docker.io'].includes(first) ? first : HUB
}

/**
 * The user's login to a registry, in the API's form; null if there is none. If a helper fails this is reported, and the
 * registry is asked without a login, since most images are public.
 */
export function credentials(registry: string): Record<string, string> | null {
  try {
    const login = findLogin(registry)
    if (!login) return null
    const { username, password, identityToken } = login
    return { username, password, serveraddress: registry, ...(identityToken && { identitytoken: identityToken }) }
  } catch (e) {
    process.stderr.write(`WARNING: ${withoutControls((e as Error).message)}\n`)
    return null
  }
}

/** The header X-Registry-Auth. It has an empty object if there is no login. */
export function registryAuthHeader(reference: string): Record<string, string> {
  return {
    'X-Registry-Auth': Buffer.from(JSON.stringify(credentials(registryOf(reference)) ?? {})).toString('base64url'),
  }
}

/** The header X-Registry-Config, with all logins of the user. */
export function registryConfigHeader(): Record<string, string> {
  return { 'X-Registry-Config': Buffer.from(JSON.stringify(allCredentials())).toString('base64url') }
}

/** The text of a config.json with all logins of the user, for a client that has no credential helpers. */
export function clientConfigText(): string {
  const auths = Object.entries(allCredentials()).map(([registry, { username, password, identitytoken }]) => [
    registry,
    { auth: username ? Buffer.from(`${username}:${password}`).toString('base64') : undefined, identitytoken },
  ])
  return JSON.stringify({ auths: Object.fromEntries(auths) })
}

function allCredentials(): Record<string, Record<string, string>> {
  let known: string[] = []
  try {
    known = knownRegistries()
  } catch (e) {
    process.stderr.write(`WARNING: ${withoutControls((e as Error).message)}\n`)
  }
  return Object.fromEntries(
    known.flatMap((registry) => {
      const own = credentials(registry)
      return own ? [[registry, own]] : []
    }),
  )
}
