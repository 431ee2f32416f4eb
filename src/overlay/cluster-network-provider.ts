import type { NetworkPolicy } from '#proto'
import type { ServiceList } from './balancer/service-list.js'
import type { ChangeScope } from './change-scope.js'
import type { NetworkRecord } from './contract.js'
import type { NameTableBuilder } from './dns/name-table.js'
import type { NetworkDriver } from './drivers/driver.js'

/** A change of a network that its containers have to learn. */
export interface NetworkChange {
  /** Addresses that had an endpoint before and have none now. */
  readonly died: readonly string[]
  /** Addresses that have an endpoint now and had none before. */
  readonly revived: readonly string[]
  /** What may have changed; null if that can be anything. */
  readonly touched: ChangeScope | null
}

/** What sandboxes need to know of the cluster's networks. */
export interface ClusterNetworkProvider {
  readonly driver: NetworkDriver
  /** The cluster's network policy; null if it restricts nothing. */
  readonly policy: NetworkPolicy | null
  list(): readonly NetworkRecord[]
  get(id: string): NetworkRecord | null
  /** Adds the names of the network's services and endpoints to the table. */
  names(networkId: string, into: NameTableBuilder): void
  /** Names that only the container at this address has for others, from its name to theirs. */
  aliases(networkId: string, address: string): Readonly<Record<string, string>>
  services(networkId: string): ServiceList
  /** The ports that the routing mesh forwards to at this address, such as "tcp . 80"; null if it has no task there. */
  targetPorts(networkId: string, address: string): readonly string[] | null
  /** The hidden gateway bridge that gives containers on cluster networks external connectivity. Created on demand. */
  egress(): Promise<NetworkRecord>
  /** To be called when a container has left the network. */
  left(networkId: string): Promise<void>
}
