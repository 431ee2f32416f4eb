import { isIP } from 'node:net'
import { domainToASCII } from 'node:url'
import { inRange } from './ip.js'

/** The proxies for a network without direct connections to the outside, as users write them; "" if there is none. */
export interface ProxySettings {
  /** The proxy for http:// addresses. */
  readonly http: string
  /** The proxy for https:// addresses. */
  readonly https: string
  /** Hosts, domains and ranges that are called directly, separated by commas. */
  readonly none: string
}

/** The settings of a host without proxies. */
export const NO_PROXIES: ProxySettings = { http: '', https: '', none: '' }

/** Reads HTTP_PROXY, HTTPS_PROXY and NO_PROXY. Capitals take precedence over small letters, as in Go's programs. */
export function proxySettingsOf(env: NodeJS.ProcessEnv): ProxySettings {
  const read = (name: string): string => env[name] || env[name.toLowerCase()] || ''
  return { http: read('HTTP_PROXY'), https: read('HTTPS_PROXY'), none: read('NO_PROXY') }
}

/**
 * The proxy for an address, or null if it is called directly. Loopback addresses always are. The rules for `none` are
 * those of Go's golang.org/x/net/http/httpproxy, which dockerd uses: "*", ADDRESS, CIDR, HOST (with all below it),
 * .DOMAIN (only what is below it), each with or without a port.
 *
 * @throws TypeError if the proxy is neither a URL nor HOST:PORT
 */
export function proxyFor(url: URL, settings: ProxySettings): URL | null {
  const proxy = url.protocol === 'https:' ? settings.https : settings.http
  if (proxy === '' || isDirect(url, settings.none)) return null
  return /^(https?|socks5h?):\/\//i.test(proxy)
    ? new URL(proxy.replace(/^socks5h/i, 'socks5'))
    : new URL(`http://${proxy}`)
}

function isDirect(url: URL, none: string): boolean {
  const host = url.hostname
    .toLowerCase()
    .replace(/^\[|\]$/g, '')
    .replace(/\.$/, '')
  const port = url.port || (url.protocol === 'https:' ? '443' : '80')
  if (host === 'localhost' || inRange(host, '::1') || inRange(host, '127.0.0.0/8')) return true
  return none.split(/[,\s]+/).some((entry) => entry !== '' && isNamed(entry.toLowerCase(), host, port))
}

function isNamed(entry: string, host: string, port: string): boolean {
  if (entry === '*') return true
  if (/^[\da-f.:]+\/\d+$/.test(entry)) return inRange(host, entry)
  const m = isIP(entry) === 6 ? null : /^\[?(.*?)\]?:(\d+)$/.exec(entry)
  if (m && m[2] !== port) return false
  const name = (m ? m[1]! : entry).replace(/^\[|\]$/g, '')
  // An address can be written in several ways.
  if (isIP(name) !== 0) return inRange(host, name)
  const domain = name.replace(/^\*?\./, '')
  const known = domainToASCII(domain) || domain
  return host.endsWith(`.${known}`) || (domain === name && host === known)
}

/** A proxy's address without the password that it may contain, for messages. */
export function shownProxy(proxy: string): string {
  return proxy.replace(/^([a-z0-9]+:\/\/)?.*@/is, (_, scheme: string | undefined) => `${scheme ?? ''}xxxxx:xxxxx@`)
}
