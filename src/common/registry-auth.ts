/** One way to authenticate that a server offers. */
export interface Challenge {
  readonly scheme: 'basic' | 'bearer'
  readonly parameters: Readonly<Record<string, string>>
}

/**
 * Reads the challenges of a response, of which one header may contain several (RFC 9110 §11.6.1). Unknown schemes are
 * left out.
 */
export function parseChallenges(headers: string | readonly string[] | undefined): Challenge[] {
  const found: Challenge[] = []
  for (const header of headers === undefined ? [] : typeof headers === 'string' ? [headers] : headers) {
    const scanner = /([A-Za-z][\w-]*)(?:\s+|\s*$)((?:[\w-]+\s*=\s*(?:"(?:[^"\\]|\\.)*"|[^",\s]+)\s*,?\s*)*)/g
    for (const [, scheme, list] of header.matchAll(scanner)) {
      const name = scheme!.toLowerCase()
      if (name !== 'basic' && name !== 'bearer') continue
      const parameters: Record<string, string> = {}
      for (const [, key, quoted, plain] of list!.matchAll(/([\w-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^",\s]+))/g))
        parameters[key!.toLowerCase()] = quoted !== undefined ? quoted.replace(/\\(.)/g, '$1') : plain!
      found.push({ scheme: name, parameters })
    }
  }
  return found
}

/** The Authorization header with a name and password. */
export const basicHeader = (c: { username: string; password: string }): string =>
  `Basic ${Buffer.from(`${c.username}:${c.password}`).toString('base64')}`
