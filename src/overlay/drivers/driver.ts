import type { EndpointRecord, NetworkRecord } from '../contract.js'

/** An endpoint, with everything that its driver needs to remove it. It is on disk with its container's record. */
export interface Attachment {
  readonly record: EndpointRecord
  readonly driver: string
  /** The name of the outer link; "" if there is none. */
  readonly hostLink: string
  readonly gatewayPriority: number
  /** Names that only this container has for others on the network, in lower case. */
  readonly links?: Readonly<Record<string, string>>
  /** Addresses beside those of the record. */
  readonly linkLocalAddresses?: readonly string[]
  /** Only for endpoints of a plugin. */
  readonly remote?: {
    /** The name of the interface that the plugin created in the host's namespace; "" if none. */
    readonly sourceName: string
    /** Whether the plugin provides external connectivity, or disables it. */
    readonly needsNoEgress: boolean
    /** The ports that it was asked to publish, as JSON; absent if there were none. */
    readonly programmed?: string
  }
  /** Whether this is the gateway bridge endpoint of a container that is only on cluster networks. */
  readonly hidden: boolean
  /** The endpoint is being created or deleted. After a crash it is removed. */
  readonly isUnfinished?: true
}

/** Makes and removes the interfaces of one kind of network. */
export interface NetworkDriver {
  /**
   * Makes the interface inside the namespace, with its addresses, and brings it up. If it fails, it undoes everything.
   * Resolves with the attachment as it is then, since some drivers change it.
   */
  attach(network: NetworkRecord, attachment: Attachment, netns: string): Promise<Attachment>
  /** Removes the interface. Idempotent. The namespace may be gone. */
  detach(network: NetworkRecord, attachment: Attachment, netns: string): Promise<void>
  /**
   * Removes the endpoint's addresses, which is much faster than deleting a link: they are free when this resolves.
   * `detach` has to follow. It is for endpoints in namespaces without processes.
   */
  mute?(attachment: Attachment, netns: string): Promise<void>
}
