/** How far the address jobs have come with a gateway's addresses (docs/reference/address-jobs.md, "States"). */
export type AddressState =
  'publishing' | 'publishing failed' | 'published' | 'withdrawing' | 'withdrawal failed' | 'expiring' | 'withdrawn'

/** An entry of `Nodes` in the response of `GET /shoal/gateway`. */
export interface GatewayNodeJson {
  readonly NodeID: string
  readonly Hostname: string
  readonly Addr: string
  readonly State: 'starting' | 'serving' | 'failed'
  readonly Error: string
  readonly HAProxy: string
  /** Absent without an address job, as is `AddressState`. */
  readonly PublicAddresses?: readonly string[]
  readonly AddressState?: AddressState
}

/** The response of `GET /shoal/gateway/dependent-domains`. */
export interface DependentDomainsJson {
  /** The domains that would resolve to no gateway any more. */
  readonly Domains: readonly string[]
  /** Where their records should point: "a gateway: 192.0.2.1 (m1)". */
  readonly Target: string
}

/** The response to a change of a stack's maintenance mode, which is stored in any case. */
export interface MaintenanceJson {
  /** The host names of the gateways that have not applied it yet. */
  readonly PendingGateways: readonly string[]
}
