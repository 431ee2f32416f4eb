import type { Family } from '../balancer/container-table.js'
import type { OverlayContext } from '../context.js'
import { DNS_ADDRESS } from '../dns/resolver-supervisor.js'
import { formatIpBytes } from '../ip.js'
import { sendProbe } from './probe.js'

/** A and AAAA. */
const RECORDS = { ip: { type: 1, bytes: 4 }, ip6: { type: 28, bytes: 16 } } as const
const TRUNCATED_FLAG = 0x02

export interface DnsAnswer {
  readonly addresses: readonly string[]
  /** The name has more addresses than fit into a datagram. */
  readonly isTruncated: boolean
}

/** A DNS label has 1 to 63 bytes. The name that managers give to a standalone container's endpoint is no such name. */
export const isQueryable = (name: string): boolean =>
  name.split('.').every((l) => l !== '' && Buffer.byteLength(l) <= 63)

/** The addresses that a container gets for a name; null if there is no answer. */
export async function queryDns(
  ctx: Pick<OverlayContext, 'native' | 'clock'>,
  netns: string,
  name: string,
  family: Family,
): Promise<DnsAnswer | null> {
  const { type, bytes } = RECORDS[family]
  const labels = name.split('.').flatMap((l) => [Buffer.byteLength(l), ...Buffer.from(l)])
  const question = [...labels, 0, 0, type, 0, 1] // class IN
  const message = Uint8Array.from([0x5a, 0x0a, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, ...question])
  const m = await sendProbe(ctx, {
    netns,
    protocol: 'udp',
    to: DNS_ADDRESS,
    port: 53,
    message,
    isResponse: (a) => a[0] === 0x5a && a[1] === 0x0a,
  })
  if (!m) return null
  const count = (m[3]! & 0xf) === 0 ? (m[6]! << 8) | m[7]! : 0
  // Our records follow the question section, each with a compressed name: 12 bytes, then the address.
  const addresses: string[] = []
  for (let at = 12 + question.length; addresses.length < count && at + 12 + bytes <= m.length; at += 12 + bytes)
    addresses.push(formatIpBytes(m.subarray(at + 12, at + 12 + bytes)))
  return { addresses, isTruncated: (m[2]! & TRUNCATED_FLAG) !== 0 }
}
