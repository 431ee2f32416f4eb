/** The texts of the three files that a container gets from its network. Pure. */
import { isIP, isIPv6 } from 'node:net'

/** What a resolv.conf says. */
export interface ResolvConf {
  readonly servers: readonly string[]
  readonly search: readonly string[]
  readonly options: readonly string[]
}

/** Reads a resolv.conf. */
export function parseResolvConf(text: string): ResolvConf {
  const servers: string[] = []
  let search: string[] = []
  const options: string[] = []
  for (const line of text.split('\n')) {
    const [word, ...rest] = line
      .replace(/[#;].*$/, '')
      .trim()
      .split(/\s+/)
    if (word === 'nameserver' && isIP(rest[0] ?? '')) servers.push(rest[0]!)
    else if (word === 'search' || word === 'domain') search = rest
    else if (word === 'options') options.push(...rest)
  }
  return { servers, search, options }
}

/** Writes a resolv.conf. */
export function renderResolvConf(c: ResolvConf): string {
  const lines = c.search.length > 0 ? [`search ${c.search.join(' ')}`] : []
  lines.push(...c.servers.map((s) => `nameserver ${s}`))
  if (c.options.length > 0) lines.push(`options ${c.options.join(' ')}`)
  return `${lines.join('\n')}\n`
}

/**
 * Whether a name server of the host can be asked from another network namespace. One on the loopback or with a
 * link-local address cannot.
 */
export const isReachable = (server: string, hasIpv6: boolean): boolean =>
  isIPv6(server) ? hasIpv6 && server !== '::1' && !/^fe[89ab]/i.test(server) : !server.startsWith('127.')

/** Reads "name:address" or "name=address"; null without a separator. The address may contain colons. */
export function parseExtraHost(text: string): { readonly name: string; readonly address: string } | null {
  const at = text.search(/[:=]/)
  if (at < 1 || at === text.length - 1) return null
  return { name: text.slice(0, at), address: text.slice(at + 1).replace(/^\[(.*)\]$/, '$1') }
}

/** A line of /etc/hosts. */
export interface HostsEntry {
  readonly address: string
  readonly names: readonly string[]
}

const LOCAL_HOSTS: readonly HostsEntry[] = [
  { address: '127.0.0.1', names: ['localhost'] },
  { address: '::1', names: ['localhost', 'ip6-localhost', 'ip6-loopback'] },
  { address: 'fe00::', names: ['ip6-localnet'] },
  { address: 'ff00::', names: ['ip6-mcastprefix'] },
  { address: 'ff02::1', names: ['ip6-allnodes'] },
  { address: 'ff02::2', names: ['ip6-allrouters'] },
]

const hostsLine = (e: HostsEntry): string => `${e.address}\t${e.names.join(' ')}`

/** The lines as text. */
export const renderHosts = (entries: readonly HostsEntry[], hasIpv6 = true): string =>
  `${[...LOCAL_HOSTS.filter((e) => hasIpv6 || !isIPv6(e.address)), ...entries].map(hostsLine).join('\n')}\n`

/** Removes and adds exactly these lines. What the container's own programs have written stays. */
export function editHosts(text: string, remove: readonly HostsEntry[], add: readonly HostsEntry[]): string {
  const gone = new Set([...remove, ...add].map(hostsLine))
  const kept = text.split('\n').filter((l) => l !== '' && !gone.has(l))
  return `${[...kept, ...add.map(hostsLine)].join('\n')}\n`
}

/** The names of a container's own address. */
export function ownNames(hostname: string, domainname: string): string[] {
  const full = domainname === '' ? hostname : `${hostname}.${domainname}`
  const bare = full.split('.', 1)[0]!
  return bare === full ? [full] : [full, bare]
}
