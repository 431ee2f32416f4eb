import { lookup } from 'node:dns/promises'
import { isIP } from 'node:net'
import { hostOf, parseHostPort } from '../../common/host-port.js'
import { inRange } from '../../common/ip.js'

const LOOPBACK = ['127.0.0.0/8', '::1/128']

/** Reduces "http://10.0.0.1:5000/" to its host and port, as dockerd does. */
const bare = (entry: string): string => entry.replace(/^https?:\/\//i, '').replace(/\/$/, '')

const isRange = (entry: string): boolean => /^[\da-f.:]+\/\d+$/i.test(entry)

/** An entry without a port stands for all ports. */
function matches(entry: string, registry: string): boolean {
  const port = parseHostPort(entry)?.port ?? null
  return hostOf(entry) === hostOf(registry) && (port === null || port === parseHostPort(registry)?.port)
}

/**
 * Whether a registry may be used without TLS. This applies to loopback addresses and to those that the operator has
 * listed: names with or without a port, or ranges.
 */
export function isInsecure(host: string, listed: readonly string[]): boolean {
  const name = hostOf(host)
  const entries = listed.map(bare)
  if (name === 'localhost' || entries.some((e) => matches(e, host))) return true
  return isIP(name) !== 0 && [...LOOPBACK, ...entries.filter(isRange)].some((range) => inRange(name, range))
}

/** The same, but a name also counts if it resolves to an address in such a range. */
export async function resolvesToInsecure(
  host: string,
  listed: readonly string[],
  find: (name: string) => Promise<readonly string[]> = addressesOf,
): Promise<boolean> {
  if (isInsecure(host, listed)) return true
  if (isIP(hostOf(host)) !== 0) return false
  const ranges = [...LOOPBACK, ...listed.map(bare).filter(isRange)]
  const addresses = await find(hostOf(host)).catch(() => [])
  return addresses.some((a) => ranges.some((range) => inRange(a, range)))
}

const addressesOf = async (name: string): Promise<string[]> =>
  (await lookup(name, { all: true })).map(({ address }) => address)
