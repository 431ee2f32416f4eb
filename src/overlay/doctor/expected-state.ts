import type { ClusterMember, NetworkEndpoint } from '#proto'
import type { NetworkRecord } from '../contract.js'
import type { Attachment } from '../drivers/driver.js'
import type { ForwardingPlan } from '../swarm/forwarding-plan.js'
import type { NetworkState } from '../swarm/network-state.js'
import type { VxlanConfig } from '../swarm/overlay-sandbox.js'
import type { Segment } from '../swarm/segments.js'

/** One of the cluster's networks as it ought to be on this node. */
export interface ExpectedNetwork {
  readonly record: NetworkRecord
  readonly state: NetworkState
  readonly segments: readonly Segment[]
  /** The path of the network's namespace. */
  readonly netns: string
  readonly wire: VxlanConfig
  /** The largest packet that its containers send, in bytes. */
  readonly packetMtu: number
  /** Whether its traffic uses the WireGuard tunnels, by its own option or by the cluster's data path. */
  readonly isEncrypted: boolean
  readonly isWireGuardDataPath?: boolean
  readonly isOverIpv6: boolean
  readonly nodeId: string
  /** Null until the managers have sent the members. */
  readonly self: ClusterMember | null
  /** The other nodes. */
  readonly peers: readonly ClusterMember[]
  /** The entries that there should be for these endpoints, and for the nodes themselves if the network has such. */
  readonly plan: (endpoints: readonly NetworkEndpoint[]) => ForwardingPlan
  /** The entries that the kernel has. @throws if the namespace is gone */
  readonly present: () => Promise<ForwardingPlan>
  readonly containers: readonly LocalContainer[]
}

/** A container on the network. */
export interface LocalContainer {
  readonly attachment: Attachment
  /** Path of the container's namespace. */
  readonly netns: string
}
