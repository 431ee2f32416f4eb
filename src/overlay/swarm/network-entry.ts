import type { Network } from '#proto'
import type { RemovedAddresses } from '../balancer/removed-addresses.js'
import type { ServiceList } from '../balancer/service-list.js'
import type { NetworkRecord } from '../contract.js'
import type { Attachment } from '../drivers/driver.js'
import type { NetworkState } from './network-state.js'
import type { OverlaySandbox, VxlanConfig } from './overlay-sandbox.js'
import { segmentsOf } from './segments.js'

/** One of the cluster's networks on this node. */
export interface Entry {
  state: NetworkState
  record: NetworkRecord
  sandbox: OverlaySandbox | null
  wire: VxlanConfig | null
  /** The managers do not need this node on the network any more. It is removed when its last container has left. */
  withdrawn: boolean
  /** The services with virtual addresses; null if the list has to be made when it is needed. */
  balanced: ServiceList | null
  /** The addresses of endpoints on this node, by their ids. They need no VXLAN forwarding entry. */
  readonly locals: Map<string, readonly string[]>
  readonly dead: RemovedAddresses
}

/** What is on disk of it. */
export interface SavedNetwork {
  readonly state: NetworkState
  readonly wire: VxlanConfig | null
  readonly withdrawn: boolean
}

export const savedAs = ({ state, wire, withdrawn }: Entry): SavedNetwork => ({ state, wire, withdrawn })

export const vnisOf = (n: Network): number[] => segmentsOf(n).flatMap((s) => (s.vni > 0 ? [s.vni] : []))

/** The addresses that the managers allocated to the endpoint. */
export const ownAddresses = ({ record }: Attachment): string[] =>
  [record.ipv4Address, record.ipv6Address].filter(Boolean)
