// Automatic failover on a node (docs/internals/failover.md).

/** What a home has on disk before it asks to arm. While it exists, the volume's containers need a lease. */
export interface FenceRecord {
  readonly volumeId: string
  readonly name: string
  readonly copyId: string
  readonly leaseId: string
  /** In hexadecimal. */
  readonly key: string
  readonly standbyAddress: string
  /** The epoch in which the volume is armed; 0 if the record was damaged. */
  readonly epoch: number
  /** By `shoal volume unfence`. */
  readonly isOverridden?: boolean
}

/** What a standby has on disk, so that it grants after a reboot without the managers. */
export interface GrantRecord {
  readonly volumeId: string
  readonly leaseId: string
  readonly key: string
  /** It grants only later epochs. */
  readonly claimedEpoch: number
}

/** A lease that shoal-lease requests. With epoch 0, it only tests the path to the standby. */
export interface LeaseRequest extends FenceRecord {
  /** On the volume. Nothing is requested while it is missing or read-only. */
  readonly path: string
  /** The network namespaces that get the fence, and those from which it is removed. */
  readonly fenced: readonly string[]
  readonly unfenced: readonly string[]
}

export interface LeaseConfig {
  readonly requests: readonly LeaseRequest[]
  readonly grants: readonly GrantRecord[]
}

/** What the running shoal-lease knows of a lease. */
export interface LeaseStatus {
  /** Null without a grant. */
  readonly grantedEpoch: number | null
  /** Without a grant, since the lease was configured. */
  readonly sinceGrantMs: number
  readonly hasVolumeFailed: boolean
  readonly fenceError: string
}

export interface LeaseStatuses {
  readonly listenError: string
  /** Both by lease id. */
  readonly requests: ReadonlyMap<string, LeaseStatus>
  readonly grants: ReadonlyMap<string, LeaseStatus>
}

/** shoal-lease. Calls must not overlap. */
export interface LeaseProgram {
  /**
   * Resolves when the configuration applies. It starts the program, and stops it if there is no lease.
   * @param hasNewNamespace whether a path that was configured before may be another namespace now
   */
  sync(config: LeaseConfig, hasNewNamespace: boolean): Promise<LeaseStatuses>
}

/** Records on disk, by volume id. Changes are durable when they resolve. */
export interface RecordStore<T> {
  /** Null for a damaged record. */
  load(): Promise<ReadonlyMap<string, T | null>>
  save(volumeId: string, record: T): Promise<void>
  remove(volumeId: string): Promise<void>
}

/** A container that runs or starts with a volume. */
export interface FencedContainer {
  readonly name: string
  /** The path of its own network namespace; "" if it has none. */
  readonly netns: string
  /** As of `fenceObstacle`. */
  readonly obstacle: string
}
