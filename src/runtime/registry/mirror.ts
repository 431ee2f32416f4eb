import type { RegistryAuth } from '../contract.js'

/** A mirror of Docker Hub. */
export interface Mirror {
  /** The URL without the login. */
  readonly url: string
  readonly login: Pick<RegistryAuth, 'username' | 'password'> | null
}

/** Reads `http[s]://[USER:PASSWORD@]HOST[:PORT]`, where user and password may be percent-encoded. */
export function parseMirror(text: string): Mirror {
  const [, scheme, username = '', password = '', host] =
    /^(https?:\/\/)([^\s:/?#]*)(?::([^\s/?#]*))?@([^@]*)$/.exec(text) ?? []
  if (scheme === undefined) return { url: text, login: null }
  return { url: `${scheme}${host}`, login: { username: decode(username), password: decode(password) } }
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return text // it has a literal "%"
  }
}
