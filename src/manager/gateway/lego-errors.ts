// Turns lego's output into one error with a remedy, and without credentials. Pure.
import { printable } from '../../common/printable.js'
import type { DnsProvider } from '../objects/index.js'
import { AcmeError } from './acme-error.js'

const REASON_CHARS_MAX = 500
/** Shorter values are settings, such as a timeout or "true". */
const CREDENTIAL_CHARS_MIN = 5
/** The same for a part of a value, as of USER:TOKEN or of a JSON document. */
const CREDENTIAL_PART_CHARS_MIN = 8
/** The beginning of a log entry, in version 4 and in version 5. */
const ENTRY_START = /^(?:time=)?\d{4}[/-]\d\d[/-]\d\d[ T]\S+ /m
/** An error entry of version 5, with the error as a quoted string of Go. */
const ERROR_ENTRY = /^level=ERROR .*? error="(.*)"$/m
const UPSTREAM = 'install a release from https://github.com/go-acme/lego/releases as /usr/local/bin/lego'

export const legoMissing = (): AcmeError =>
  new AcmeError('refused', 'lego is not installed: install it on every manager (apt install lego)')

/** The error if the output says that lego lacks the provider; otherwise null. */
export const unknownProvider = (output: string, { name }: DnsProvider): AcmeError | null =>
  output.includes('unrecognized DNS provider')
    ? new AcmeError(
        'refused',
        `this build of lego has no DNS provider "${name}": check the name with \`lego dnshelp\`. Debian's builds lack some providers, even listed ones: then ${UPSTREAM}`,
      )
    : null

/** Why lego has exited before the record for the name had propagated. Its kind is `validation` if the record may exist. */
export function legoFailure(output: string, provider: DnsProvider, name: string): AcmeError {
  const record = `the TXT record _acme-challenge.${name}`
  const reason = lastEntry(output, provider)
  if (/record propagation/i.test(output))
    return new AcmeError(
      'validation',
      `${record} has not propagated: ${reason}; check the zone's NS records and --resolver, or set --dns-propagation-wait if the managers cannot query its name servers`,
    )
  return (
    unknownProvider(output, provider) ??
    new AcmeError(
      'refused',
      `lego failed to create ${record}: ${reason}; check the domain and the credentials (lego dnshelp -c ${provider.name}), and correct those with: shoal secret update ${provider.secretName} FILE. If they are right, the provider may need a newer lego: ${UPSTREAM}`,
    )
  )
}

function lastEntry(output: string, { variables }: DnsProvider): string {
  const text = unquoteError(output.split(ENTRY_START).at(-1)!)
  const entry = redact(text, variables).replace(/\s+/g, ' ').trim()
  const cause = entry.replace(/^.*(error presenting token[^:]*|had a problem): (\[\S+\] )*/, '')
  return printable(cause, REASON_CHARS_MAX) || 'it has exited without a message'
}

/** Returns the error of an entry of version 5, without its escapes and brackets. Other entries are returned unchanged. */
function unquoteError(entry: string): string {
  const quoted = ERROR_ENTRY.exec(entry)?.[1]
  if (quoted === undefined) return entry
  return quoted
    .replace(/\\["\\nrt]/g, (sequence) => JSON.parse(`"${sequence}"`))
    .replace(/(had a problem: )\[\S+: (.*)\]$/s, '$1$2')
}

/** Providers quote their requests and the responses. Each value is replaced with the name of its variable. */
function redact(text: string, variables: DnsProvider['variables']): string {
  const names = new Map<string, string>()
  for (const [name, value] of Object.entries(variables)) {
    if (value.length < CREDENTIAL_CHARS_MIN) continue
    const parts = value.split(/\\n|[\s:,@"]/).filter((part) => part.length >= CREDENTIAL_PART_CHARS_MIN)
    for (const form of [value, ...parts].flatMap(encodings)) names.set(form, name)
  }
  return [...names]
    .sort(([a], [b]) => b.length - a.length)
    .reduce((rest, [form, name]) => rest.replaceAll(form, `<${name}>`), text)
    .replace(/(https?:\/\/[^\s?"]+\?|\b(?:Basic|Bearer) )[^\s"]+/g, '$1<redacted>')
}

const encodings = (value: string): string[] => [
  value,
  encodeURI(value),
  encodeURIComponent(value),
  new URLSearchParams({ v: value }).toString().slice('v='.length),
  JSON.stringify(value).slice(1, -1),
  Buffer.from(value).toString('base64'),
]
