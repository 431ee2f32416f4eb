/**
 * Write barriers (docs/internals/barriers.md). A gateway keeps the response to a write until the volume's standby has
 * stored a snapshot that it requested afterwards.
 */
import type { BarrierTarget } from '#proto'

/** A node that a gateway calls. */
export interface BarrierPeer {
  readonly nodeId: string
  /** Its IP address; "" if it is reached only through the managers. */
  readonly address: string
}

/** A gateway's request about an armed volume. */
export type BarrierCall = Pick<BarrierTarget, 'volumeId' | 'epoch' | 'generation'> &
  (
    | { readonly type: 'barrier'; readonly waitedMs: number }
    /** `term` changes whenever the gateway may have released a response on its own. `echo` is the last reply's `stamp`. */
    | { readonly type: 'heartbeat'; readonly term: string; readonly echo: string }
    /** Asks the home when its lease was last renewed. */
    | { readonly type: 'renewal'; readonly leaseId: string }
  )

export type BarrierReply =
  /** `disarmed`: that epoch has ended without a failover. `unknown`: the node cannot answer now. */
  | { readonly type: 'stored' | 'waived' | 'disarmed' | 'unknown' }
  | { readonly type: 'heartbeat'; readonly stamp: string }
  | { readonly type: 'renewal'; readonly ageMs: number }

/** Carries the calls of gateways. A simulated cluster has an implementation of its own. */
export interface BarrierTransport {
  serve(handler: (call: BarrierCall, callerId: string) => Promise<BarrierReply>): void
  /** Rejects if the connection fails. */
  call(peer: BarrierPeer, call: BarrierCall): Promise<BarrierReply>
}

/** The last renewal of a lease that this node requests or grants, in ms of the monotonic clock. */
export interface Renewal {
  /** The renewal was no earlier than this. */
  readonly renewedMs: number
  /** When shoal-lease was asked. */
  readonly readMs: number
}

/** What a request notes of a volume when it arrives at the gateway. */
export type BarrierTicket = Pick<BarrierTarget, 'volumeId' | 'generation'>

/**
 * How the wait of a response has ended. `waived`: by the standby. `unreachable`: without the standby, which does not
 * answer. Only `failed` keeps the response from the client.
 */
export type BarrierResult = 'stored' | 'waived' | 'unreachable' | 'disarmed' | 'failed'
