/** Checks of values that are written to a container's /etc/hosts, /etc/hostname and /etc/resolv.conf. Pure. */
import { isIP } from 'node:net'

/** The values, as far as they are known. */
export interface EtcFileValues {
  readonly hostname?: string | undefined
  readonly domainname?: string | undefined
  /** Names of extra hosts and aliases of links. Several names in one value are separated by spaces. */
  readonly hostNames?: readonly string[] | undefined
  readonly dnsServers?: readonly string[] | null | undefined
  readonly dnsSearch?: readonly string[] | null | undefined
  readonly dnsOptions?: readonly string[] | null | undefined
}

/** What would end a line or start a comment in hosts(5). */
const HOSTS_SYNTAX = /[#\p{Cc}]/u
/** The same for resolv.conf(5). */
const RESOLV_CONF_SYNTAX = /[#;\p{Cc}]/u

/** A message about the first value that would change the syntax of its file; null if there is none. */
export function validateEtcFileValues(v: EtcFileValues): string | null {
  for (const [what, name = ''] of [
    ['hostname', v.hostname],
    ['domain name', v.domainname],
  ])
    if (HOSTS_SYNTAX.test(name) || /\s/.test(name))
      return `invalid ${what} ${JSON.stringify(name)}: remove spaces, control characters and "#"`
  const host = v.hostNames?.find((name) => HOSTS_SYNTAX.test(name) || name.includes('=') || name.trim() === '')
  if (host !== undefined)
    return `invalid host name ${JSON.stringify(host)} for /etc/hosts: use a name without control characters, "#" and "="`
  const server = v.dnsServers?.find((address) => isIP(address) === 0)
  if (server !== undefined) return `invalid DNS server ${JSON.stringify(server)}: use an IP address`
  for (const [what, values] of [
    ['DNS search domain', v.dnsSearch],
    ['DNS option', v.dnsOptions],
  ] as const) {
    const value = values?.find((text) => RESOLV_CONF_SYNTAX.test(text))
    if (value !== undefined) return `invalid ${what} ${JSON.stringify(value)}: remove control characters, "#" and ";"`
  }
  return null
}
