// Secrets with the credentials that the cluster itself uses. Messages quote nothing of them.
import { fileText, invalid, type ShoalError } from '../../common/index.js'
import type { ReadView } from './store-contract.js'

/** A line of NAME=VALUE. If it has another form, `name` is "". */
export interface CredentialLine {
  readonly number: number
  readonly name: string
  /** What follows the "=". */
  readonly text: string
}

/** The lines of an env file or of AWS's credentials file, without comments and empty lines. */
export const credentialLines = (data: Uint8Array): CredentialLine[] =>
  fileText(data)
    .split(/\r\n?|\n/)
    .flatMap((raw, i) => {
      const line = raw.trim()
      if (line === '' || /^([#;]|\[default\]\s*($|[#;]))/.test(line)) return []
      const [, name = '', text = ''] = /^(?:export\s+)?(\w+)\s*=([^\0]*)$/.exec(line) ?? []
      return { number: i + 1, name, text }
    })

/**
 * A line's text without quotes and without a comment, which begins with "#" or ";" after a space.
 *
 * @throws invalid `badCredentials`
 */
export function credentialValue(text: string, where: string): string {
  const bad = (why: string): ShoalError => invalid('badCredentials', `${where}: ${why}`)
  const [, quote, quoted] = /^\s*(["'])(.*?)\1\s*;?(\s+[#;].*)?$/.exec(text) ?? []
  if (!quote && /^\s*["']/.test(text)) throw bad('a quote is not closed, or text follows it')
  const value = quoted ?? text.replace(/\s[#;].*$/, '').trim()
  if (quote !== "'" && /^\$(\{\w+\}|[A-Z_]+$)/.test(value))
    throw bad('variables are not expanded: give the value itself')
  return value
}

/** Whether the secret with this name has the credentials of the gateway's DNS provider. */
export const isDnsCredentials = (view: Pick<ReadView, 'cluster'>, name: string): boolean =>
  view.cluster()?.gateway?.spec?.dns?.credentialsSecret.toLowerCase() === name.toLowerCase()
