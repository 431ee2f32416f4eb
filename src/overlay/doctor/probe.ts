import { createSocket } from 'node:dgram'
import type { OverlayContext } from '../context.js'
import { isV6 } from '../ip.js'

/** How often a probe is sent, each time with the same timeout. */
const TRIES = 3
const RETRY_INTERVAL_MS = 250

interface Probe {
  /** The namespace to ask from; null for the host's. */
  readonly netns: string | null
  readonly protocol: 'udp' | 'icmp'
  /** The sender's address; by default any. */
  readonly from?: string
  readonly to: string
  readonly port: number
  readonly message: Uint8Array
  readonly isResponse: (m: Uint8Array) => boolean
}

/** Null if there is no response, or no route. */
export async function sendProbe(ctx: Pick<OverlayContext, 'native' | 'clock'>, q: Probe): Promise<Uint8Array | null> {
  const any = isV6(q.to) ? '::' : '0.0.0.0'
  const fd = await ctx.native.netSocket(q.netns, { protocol: q.protocol, address: q.from ?? any, port: 0 })
  const socket = createSocket(isV6(q.to) ? 'udp6' : 'udp4')
  let isOver = false
  try {
    return await new Promise((resolve) => {
      socket.on('error', () => resolve(null))
      socket.on('message', (m) => {
        if (q.isResponse(m)) resolve(m)
      })
      socket.bind({ fd }, () => {
        const send = async (): Promise<void> => {
          for (let i = 0; i < TRIES && !isOver; i++) {
            // A send error (no route, too large) counts as no response.
            socket.send(q.message, q.port, q.to, () => {})
            await ctx.clock.sleep(RETRY_INTERVAL_MS)
          }
          resolve(null)
        }
        void send()
      })
    })
  } finally {
    isOver = true
    socket.close()
  }
}

const ECHO = { 4: { request: 8, reply: 0, headers: 28 }, 6: { request: 128, reply: 129, headers: 48 } } as const

/** Whether an IP packet of this many bytes gets there, and one of the same size back. */
export async function ping(
  ctx: Pick<OverlayContext, 'native' | 'clock'>,
  route: { readonly netns: string | null; readonly from?: string; readonly to: string; readonly bytes: number },
): Promise<boolean> {
  const icmp = ECHO[isV6(route.to) ? 6 : 4]
  const message = new Uint8Array(Math.max(8, route.bytes - icmp.headers + 8))
  message[0] = icmp.request
  message[7] = 1 // the kernel fills in checksum and identity
  const { bytes: _, ...rest } = route
  const answer = await sendProbe(ctx, {
    ...rest,
    protocol: 'icmp',
    port: 1,
    message,
    isResponse: (m) => m[0] === icmp.reply,
  })
  return answer !== null
}
