import { createSocket } from 'node:dgram'
import type { OverlayContext } from '../context.js'

const TRIES = 3
const RETRY_INTERVAL_MS = 300
/** The kernel fills in checksum and identifier. */
const ECHO_REQUEST = Uint8Array.of(8, 0, 0, 0, 0, 0, 0, 1)

/** Sends small echo requests to IPv4 addresses from one socket. Resolves with the addresses that have answered. */
export async function pingAll(
  ctx: Pick<OverlayContext, 'native' | 'clock'>,
  netns: string,
  addresses: readonly string[],
): Promise<ReadonlySet<string>> {
  const fd = await ctx.native.netSocket(netns, { protocol: 'icmp', address: '0.0.0.0', port: 0 })
  const socket = createSocket('udp4')
  const answered = new Set<string>()
  try {
    await new Promise<void>((resolve, reject) => socket.on('error', reject).bind({ fd }, resolve))
    socket.on('message', (_, from) => answered.add(from.address))
    for (let i = 0; i < TRIES; i++) {
      const silent = addresses.filter((a) => !answered.has(a))
      if (silent.length === 0) break
      // A send error counts as no response.
      for (const address of silent) socket.send(ECHO_REQUEST, 1, address, () => {})
      await ctx.clock.sleep(RETRY_INTERVAL_MS)
    }
    return answered
  } finally {
    socket.close()
  }
}
