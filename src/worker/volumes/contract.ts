/**
 * Volume homes on a node (docs/internals/volumes.md). The node makes its disk match the Volume objects that managers
 * send it, and reports its copies in its description:
 *
 * - As the home of a pending volume, it creates or activates the copy. A task starts only on the copy that it was
 *   assigned, and only after the writer that it replaces has exited.
 * - As the source of a move, it seals the volume once no container has it mounted. The seal is on disk, and refuses
 *   every mount until the managers say that the move has failed.
 * - A copy of an earlier generation is retired: renamed, and kept until `volume prune --retired`.
 */
import type { Volume } from '#proto'

/** What other components of a node can do with volumes that have a home. */
export interface NodeVolumes {
  /** The Volume objects of which this node is the home, the standby or the target of a move, or has a copy. */
  volumes(): readonly Volume[]
  /** Calls the listener when those objects or this node's copies have changed. Returns a function that unsubscribes. */
  onChange(listener: () => void): () => void
  /** The directory with the volume's data; null unless this node is its home and has the current copy. */
  dataPath(name: string): string | null
  /** The ids of the containers that have the volume mounted. */
  containers(name: string): readonly string[]
  /** Resolves when no container has the volume mounted. */
  whenUnused(name: string, signal: AbortSignal): Promise<void>
  /**
   * Keeps tasks that mount the volume from starting, until the returned function is called or the daemon restarts.
   * Running tasks are stopped by the managers (`restartUsers`).
   */
  blockStarts(name: string): () => void
  /**
   * Creates an empty directory for a new copy of the volume. After `complete`, `switchToStagedCopy` on the managers
   * makes it the volume's data. An incomplete copy is removed when the daemon starts. A complete one is retired if the
   * switch fails, and removed by `volume prune --retired`.
   *
   * @param copyId unique; letters, digits and "-"
   * @param sizeBytes 0 for a plain directory
   */
  stage(name: string, copyId: string, sizeBytes?: number, dataBytes?: number): Promise<StagedCopy>
}

/** The snapshots of the standbys on this node, for write barriers. */
export interface SnapshotRequests {
  /** Requests a snapshot, as soon as their rate allows. It does nothing while one is under way, or after one has failed. */
  request(volume: Volume): void
  /** Calls the listener whenever a snapshot was stored, or the home has found the newest one unchanged. */
  onStored(listener: (volumeId: string) => void): void
}

/** A copy that is being filled. */
export interface StagedCopy {
  /** Becomes the volume's root directory, with its owner and mode. It may be replaced by a rename. */
  readonly path: string
  /**
   * Flushes the copy to disk, and reports it to the managers.
   *
   * @param labels those of the local volume that it becomes
   * @param members for a copy of a group: the directories in `path`
   */
  complete(labels: Readonly<Record<string, string>>, members?: readonly string[]): Promise<void>
  discard(): Promise<void>
}
