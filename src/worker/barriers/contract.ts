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
    /**
     * `term` changes whenever the gateway may have released a response on its own. `echo` is the last reply's `stamp`.
     * `coversStreams`: it has the feature `stream-barriers`.
     */
    | { readonly type: 'heartbeat'; readonly term: string; readonly echo: string; readonly coversStreams?: boolean }
    /** Asks the home when its lease was last renewed. */
    | { readonly type: 'renewal'; readonly leaseId: string }
  )

export type BarrierReply =
  /** `disarmed`: that epoch has ended without a failover. `unknown`: the node cannot answer now. */
  | { readonly type: 'stored' | 'waived' | 'disarmed' | 'unknown' }
  /** `hasLease`: the home's lease has not expired, so the echo of this stamp is too early for rule 6. */
  | { readonly type: 'heartbeat'; readonly stamp: string; readonly hasLease?: boolean }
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

/** What the proxy needs to know of a volume when its daemon has stopped. */
export interface AnnouncedTarget extends BarrierTarget {
  /** No failover can be called lossless by the heartbeats so far, so requests that arrived earlier may pass too. */
  readonly isWaivable?: boolean
}

/**
 * How the wait of a response has ended. `waived`: by the standby. `unreachable`: without the standby, which does not
 * answer. `failed` keeps the response from the client, and so does `isolated` if its request arrived before the home was fenced.
 */
export type BarrierResult = 'stored' | 'waived' | 'unreachable' | 'isolated' | 'disarmed' | 'failed'
