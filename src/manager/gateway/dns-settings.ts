// The gateway's settings for DNS-01 (RFC 8555, 8.4), and the names that they apply to. Pure.
import type { DnsSpec, GatewaySpec } from '#proto'
import { invalid, type ShoalError } from '../../common/index.js'
import { isWildcard } from '../../common/rules/gateway.js'
import { credentialLines, credentialValue, type DnsProvider, stackOf, versionsOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { hasSuffix, internalSuffixes, isDomainName, normalName, quoted } from './labels.js'
import { DNS_CREDENTIALS_BYTES_MAX, MINUTE_MS, PROPAGATION_WAIT_MS_MAX, SETTINGS_LIST_MAX } from './options.js'

/** lego also reads its flags from variables, and Shoal sets those. */
const RESERVED_VARIABLE = /^(PATH$|LD_|LEGO_(?!DISABLE_CNAME_SUPPORT$|EXPERIMENTAL_))/

type Spec = GatewaySpec | null | undefined

const badSetting = (message: string): ShoalError => invalid('badGatewaySetting', message)

/** The name that the CA validates: example.com for *.example.com. */
export const validatedName = (name: string): string => name.replace(/^\*\./, '')

const entriesFor = (spec: Spec, name: string): string[] =>
  spec?.dns?.domains.filter((entry) => name === entry || name.endsWith(`.${validatedName(entry)}`)) ?? []

/** Whether orders for the name use DNS-01. */
export const usesDns = (spec: Spec, name: string): boolean => entriesFor(spec, name).length > 0

/** The wildcards whose certificates the cluster keeps, with or without services. */
export const sharedWildcards = (spec: Spec): string[] => spec?.dns?.domains.filter(isWildcard) ?? []

/** Where a certificate comes from if no label says so. Of an internal suffix and a DNS-01 domain, the longer decides. */
export function defaultTls(spec: Spec, name: string): 'acme' | 'internal' {
  const length = Math.max(0, ...entriesFor(spec, name).map((entry) => validatedName(entry).length))
  const suffixes = internalSuffixes(spec).filter((suffix) => suffix.length > length)
  return hasSuffix(name, suffixes) ? 'internal' : 'acme'
}

/** Checks the settings, and returns them in the form that is stored. @throws invalid */
export function normalizeDnsSpec({ dns, acmeDirectory }: GatewaySpec): DnsSpec | null {
  if (!dns) return null
  const provider = dns.provider.toLowerCase()
  const missing = [
    ...(provider === '' ? ['--dns-provider NAME'] : []),
    ...(dns.credentialsSecret === '' ? ['--dns-credentials SECRET'] : []),
    ...(dns.domains.length === 0 ? ['--dns-domain DOMAIN'] : []),
    ...(acmeDirectory === '' ? ['--email ADDRESS'] : []),
  ]
  if (missing.length > 0)
    throw badSetting(`DNS-01 also needs ${missing.join(' and ')}; to turn it off, give only --dns-provider ""`)
  if (!/^[a-z0-9][a-z0-9-]{0,63}$/.test(provider))
    throw badSetting(`invalid DNS provider ${quoted(dns.provider)}: use a code from \`lego dnshelp\`, such as rfc2136`)
  if (provider === 'manual')
    throw badSetting('the DNS provider "manual" cannot renew certificates unattended: use one with an API')
  if (dns.domains.length > SETTINGS_LIST_MAX)
    throw badSetting(`DNS-01 can have at most ${SETTINGS_LIST_MAX} domains: each also covers the names below it`)
  if (dns.propagationWaitMs < 0 || dns.propagationWaitMs > PROPAGATION_WAIT_MS_MAX)
    throw badSetting(
      `invalid DNS propagation wait of ${dns.propagationWaitMs / 1000}s: use 0s to ${PROPAGATION_WAIT_MS_MAX / MINUTE_MS}m`,
    )
  return { ...dns, provider, domains: [...new Set(dns.domains.map(normalizeDomain))] }
}

function normalizeDomain(text: string): string {
  const name = normalName(text)
  if (isDomainName(validatedName(name)) && validatedName(name).includes('.')) return name
  throw badSetting(`invalid DNS-01 domain ${quoted(text)}: give one ASCII name, such as example.com or *.example.com`)
}

/** The provider of a spec with DNS-01, with the current version of its secret. No error quotes that. @throws invalid */
export function dnsProviderOf(view: ReadView, { dns, resolvers }: GatewaySpec): DnsProvider {
  const { provider: name, credentialsSecret: secretName, propagationWaitMs } = dns!
  const secret = view.byName('secret', secretName)
  // The name is not shown, since the token itself may have been given in its place.
  if (!secret?.spec || secret.replaced !== '')
    throw badSetting('the secret in --dns-credentials was not found: create it with: shoal secret create NAME FILE')
  const bad = (why: string): ShoalError => invalid('badCredentials', `secret ${secretName}${why}`)
  const { driver, templating, data } = secret.spec
  if (driver || templating) throw bad(' has a driver or is a template: a DNS provider needs a plain secret')
  if (data.length > DNS_CREDENTIALS_BYTES_MAX)
    throw bad(` is larger than ${DNS_CREDENTIALS_BYTES_MAX} bytes: keep only the variables of the DNS provider in it`)
  const expected = `expected NAME=VALUE with a variable from: lego dnshelp -c ${name}`
  const variables: Record<string, string> = {}
  for (const line of credentialLines(data)) {
    // A token alone can end in "=" too.
    if (!/^[A-Za-z]/.test(line.name) || (/^=?$/.test(line.text) && /[a-z]/.test(line.name)))
      throw bad(`, line ${line.number}: ${expected}`)
    const variable = line.name.toUpperCase()
    if (RESERVED_VARIABLE.test(variable)) throw bad(`, line ${line.number}: ${variable} is reserved: remove the line`)
    variables[variable] = credentialValue(line.text, `secret ${secretName}, line ${line.number}`)
  }
  if (!Object.values(variables).some(Boolean)) throw bad(` has no values: ${expected}`)
  return { name, secretName, variables, resolvers, propagationWaitMs }
}

/** Refuses a secret that a deployer may have written, or can read in a running task. @throws invalid */
export function checkOutsideStacks(view: ReadView, secretName: string): void {
  const name = view.byName('secret', secretName)?.spec?.annotations?.name ?? secretName
  const stack = versionsOf(view, 'secret', name)
    .flatMap((version) => [version, ...view.servicesUsingSecret(version.id)])
    .map(({ spec }) => stackOf(spec))
    .find(Boolean)
  if (stack)
    throw badSetting(
      `secret ${name} is available to stack ${stack}: create a separate secret for the DNS provider with: shoal secret create NAME FILE`,
    )
}
