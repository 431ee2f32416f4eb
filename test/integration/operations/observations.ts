// What a run has seen from outside the cluster. All times are in ms of the machine's wall clock.

/** The application's volumes, each with a service of the same name. */
export const VOLUMES = ['db', 'files'] as const
export type Volume = (typeof VOLUMES)[number]

/** The guarantees of docs/manual/guarantees.md. */
export const CHECKS = [
  'data',
  'single-writer',
  'command-effect',
  'command-end',
  'outage-alert',
  'alert-resolved',
  'backup-restores',
  'backup-saved',
  'backup-retention',
  'newest-backup',
  'full-disk',
  'convergence',
  'leaks',
] as const
export type Check = (typeof CHECKS)[number]

export interface Violation {
  readonly check: Check
  readonly atMs: number
  readonly message: string
}

/** `endedMs` is infinite while it lasts. */
export interface Interval {
  readonly beganMs: number
  endedMs: number
}

/** A request that stores a row or a file. One that is not acknowledged may still have stored it. */
export interface Write extends Interval {
  readonly volume: string
  readonly endpoint: string
  readonly id: number
  readonly isAcknowledged: boolean
  /** It is within the bound that a failover has reported. */
  readonly mayBeLost?: boolean
  /** The response's body, or the error. */
  readonly reply: string
  /** The serial number of the server's certificate; empty without TLS. */
  readonly serial: string
}

/** The rows or files of a volume. */
export interface Contents {
  readonly ids: readonly number[]
  /** Those whose checksum is wrong. */
  readonly damaged: readonly number[]
}

/** A successful request for all rows or files. */
export interface Read extends Interval, Contents {
  readonly volume: string
}

/** It lasts from the command until the cluster has finished or given up the restore. */
export interface Restore extends Interval {
  readonly volume: string
  /** What the backup has. */
  readonly ids: readonly number[]
  /** Whether the command has exited with 0. */
  hasSucceeded: boolean
}

export interface ListedBackup {
  readonly id: string
  readonly createdMs: number
}

/** The result of `backup ls` for a volume, oldest first. */
export interface Listing extends Interval {
  readonly volume: string
  readonly backups: readonly ListedBackup[]
}

/** The result of restoring a listed backup outside the cluster. */
export interface RestoredBackup extends ListedBackup {
  readonly volume: string
  readonly result: Contents | { readonly error: string }
}

/** A complete backup on the target. */
export interface StoredBackup extends ListedBackup {
  readonly isManual: boolean
  /** Why restic cannot restore it; null if it can. */
  readonly error: string | null
}

/** What restic finds in a volume's repository at one moment. */
export interface RepositoryState {
  readonly volume: string
  readonly atMs: number
  readonly backups: readonly StoredBackup[]
}

/** The loss or truncation of a data file in a volume's repository. */
export interface Damage {
  readonly volume: string
  readonly atMs: number
}

/** A task's write to its volume. */
export interface JournalEntry {
  readonly container: string
  readonly atMs: number
}

export interface Command extends Interval {
  readonly line: string
}

export interface Fault extends Interval {
  readonly name: string
}

/** An alert in a message to the receiver. */
export interface Notification {
  readonly atMs: number
  readonly id: string
  readonly kind: string
  readonly subject?: { readonly name: string }
  readonly status: 'firing' | 'resolved'
}

/** Each list is in the order of its records' arrival. */
export class Observations {
  readonly writes: Write[] = []
  readonly reads: Read[] = []
  readonly restores: Restore[] = []
  readonly listings: Listing[] = []
  readonly backups: RestoredBackup[] = []
  readonly repositories: RepositoryState[] = []
  readonly damages: Damage[] = []
  readonly commands: Command[] = []
  readonly faults: Fault[] = []
  /** Those that are found at once, and not by a check of these lists. */
  readonly violations: Violation[] = []
}

/** A time as the timeline and the daemons' logs have it. */
export const timeOfDay = (ms: number): string => new Date(ms).toISOString().slice(11, 19)

export const isDurable = (write: Write): boolean => write.isAcknowledged && !write.mayBeLost
