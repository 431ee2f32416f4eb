import type { RegistryAuth } from '../contract.js'

/**
 * The user's name and password; null if there are none. `auth` is base64 of "user:password", as in docker's config
 * file. Separate fields take precedence.
 */
export function credentialsOf(auth: RegistryAuth | undefined): { username: string; password: string } | null {
  if (!auth) return null
  if (auth.username) return { username: auth.username, password: auth.password ?? '' }
  if (!auth.auth) return null
  const text = Buffer.from(auth.auth, 'base64').toString('utf8')
  const colon = text.indexOf(':')
  return colon < 0 ? null : { username: text.slice(0, colon), password: text.slice(colon + 1) }
}
