import { Resolver } from 'node:dns/promises'
import type { GatewaySpec } from '#proto'
import { invalid, type ShoalError } from '../../common/index.js'
import { formatCidr } from '../../common/ip.js'
import { parseCidr } from '../ipam/cidr.js'
import { checkConstraint } from '../objects/index.js'
import { parseCertificates } from './certificate.js'
import { normalizeDnsSpec } from './dns-settings.js'
import { isDomainName, normalName, quoted } from './labels.js'
import { SETTINGS_LIST_MAX } from './options.js'

const badSetting = (what: string, value: string, remedy: string): ShoalError =>
  invalid('badGatewaySetting', `invalid ${what} ${quoted(value)}: ${remedy}`)

/** Checks the gateway's settings, and returns them in the form that is stored. @throws invalid */
export function normalizeGatewaySpec(spec: GatewaySpec): GatewaySpec {
  const { constraints, trustedProxies, internalSuffixes, resolvers, email, acmeDirectory, acmeProfile, acmeCa } = spec
  if ([constraints, trustedProxies, internalSuffixes, resolvers].some((list) => list.length > SETTINGS_LIST_MAX))
    throw invalid(
      'badGatewaySetting',
      `each list of the gateway's settings can have at most ${SETTINGS_LIST_MAX} entries`,
    )
  for (const constraint of constraints) checkConstraint(constraint)
  if (email !== '' && !/^[\w.+'=-]{1,64}@[a-z0-9.-]{1,200}\.[a-z0-9-]{2,63}$/i.test(email))
    throw badSetting('email address', email, 'use one such as ops@example.com')
  if (acmeDirectory !== '' && !(/^https:\/\/[^\s@]{1,2000}$/.test(acmeDirectory) && URL.canParse(acmeDirectory)))
    throw badSetting('ACME directory', acmeDirectory, 'use an https:// URL without credentials')
  if (!/^[\w.-]{0,64}$/.test(acmeProfile))
    throw badSetting('ACME profile', acmeProfile, "use a name from the CA's documentation")
  if (acmeDirectory === '' && (email !== '' || acmeProfile !== '' || acmeCa !== ''))
    throw invalid(
      'badGatewaySetting',
      'an email address, ACME profile or ACME root needs an ACME directory: set --acme URL',
    )
  return {
    ...spec,
    acmeCa: acmeCa && normalizeRoots(acmeCa),
    trustedProxies: trustedProxies.map(normalizeProxy),
    internalSuffixes: internalSuffixes.map(normalizeSuffix),
    resolvers: resolvers.map(checkResolver),
    dns: normalizeDnsSpec(spec),
  }
}

function normalizeRoots(pem: string): string {
  try {
    return parseCertificates(pem).join('')
  } catch (caught) {
    throw invalid('badGatewaySetting', `invalid root certificate for the ACME directory: ${(caught as Error).message}`)
  }
}

function normalizeProxy(text: string): string {
  const cidr = parseCidr(text)
  if (!cidr) throw badSetting('trusted proxy', text, 'use an IP address or a subnet, such as 192.0.2.0/24')
  return formatCidr(cidr)
}

function normalizeSuffix(text: string): string {
  const suffix = normalName(text).replace(/^\./, '')
  if (!isDomainName(suffix)) throw badSetting('suffix', text, 'use a domain name, such as corp.example.com')
  return suffix
}

function checkResolver(text: string): string {
  const port = Number(/^(?:[\d.]+|\[.*\]):(\d+)$/.exec(text)?.[1] ?? 53)
  try {
    if (!/^[\da-f.:[\]]+$/i.test(text) || port < 1 || port > 65_535) throw new RangeError()
    new Resolver().setServers([text])
    return text
  } catch {
    throw badSetting('resolver', text, 'use an IP address with an optional port, such as 192.0.2.53:53')
  }
}
