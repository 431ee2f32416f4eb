import { newerFormat, RecordDatabase, unavailable } from '../../common/index.js'
import type { SecretVariable } from '../../common/rules/secret-env.js'
import type { Digest } from '../../runtime/index.js'
import type { ContainerConfig, ContainerStatus, EndpointSettings, HostConfig } from '../api-types.js'
import type { MountPoint } from '../contract.js'
import type { Labels } from '../spec/selinux-labels.js'
import type { RecursiveReadOnly } from './mount-spec.js'

/** A mount as it was resolved at creation, with what the start needs beyond that. */
export interface MountRecord extends MountPoint {
  readonly recursive: boolean
  /** Absent in older records. */
  readonly recursiveReadOnly?: RecursiveReadOnly
  /** Of an image mount: the image, and the snapshot that keeps its layers. */
  readonly image?: { readonly id: Digest; readonly snapshot: string }
  /** A path inside the volume or image. */
  readonly subpath: string
  /** The volume was made for this container and has no name. `rm -v` and auto-remove remove it. */
  readonly isAnonymous: boolean
  readonly options: readonly string[]
}

/** Rises together with the data root's format (docs/formats.md). */
const RECORD_VERSION = 1

/** Only state-machine.ts decides these fields. Times are in ms of the wall clock, 0 for never. */
export interface RunState {
  /** The last known state. After a daemon restart the shim's record overrides running and paused. */
  readonly status: ContainerStatus
  readonly pid: number
  readonly exitCode: number
  readonly oomKilled: boolean
  /** The OOM killer has acted although the container had not reached its own memory limit. */
  readonly oomBelowLimit?: boolean
  readonly error: string
  readonly startedAtMs: number
  readonly finishedAtMs: number
  readonly restartCount: number
  readonly hasBeenStartedBefore: boolean
  /** The last run was ended by a shutdown of the daemon or the host, or by a power failure. */
  readonly isInterrupted?: boolean
  /** Whether the removal under way also removes volumes without a name. Absent in older records. */
  readonly removesVolumes?: boolean
}

/** With the intent, in the two fields that every version reads. */
export interface StoredState extends RunState {
  readonly hasBeenManuallyStopped: boolean
  readonly isStartAsked?: boolean
}

/** The durable part of a container. */
export interface ContainerRecord extends StoredState {
  readonly version: 1
  readonly id: string
  name: string
  readonly createdMs: number
  readonly image: Digest
  readonly imageReference: string
  readonly path: string
  readonly args: readonly string[]
  readonly config: ContainerConfig
  hostConfig: HostConfig
  mounts: readonly MountRecord[]
  /** The wanted settings, by network name. */
  endpoints: Record<string, EndpointSettings>
  networkMode: string
  /** The container is a task's, and of no more use after a power failure. */
  readonly isReplaceable?: boolean
  /** Variables from secrets, with the files on the task's tmpfs that have their values; absent if there are none. */
  readonly secretEnv?: readonly (SecretVariable & { readonly path: string })[]
  /** The files on the task's tmpfs that have its secrets; absent if there are none, and in records before 0.10.0. */
  readonly secretFiles?: readonly { readonly name: string; readonly path: string }[]
  /** The profile of the last run; "" on a host without AppArmor, absent in older records. */
  appArmorProfile?: string
  /** What the devices of the last run add to every process; absent if nothing. */
  deviceProcess?: { readonly env: readonly string[]; readonly additionalGids: readonly number[] } | undefined
  /** Whether the log plugin of the last run implements ReadLogs. Then there is no local cache. */
  pluginReadsLogs?: boolean
  /** Between StartLogging and StopLogging: the FIFO's path on the host, and the run of the plugin that reads it. */
  logStream?: { readonly fifo: string; readonly pluginStartedMs: number | undefined }
  /** The SELinux labels; absent in older records. */
  labels?: Labels
}

/**
 * The containers' records, one key each in one database. A synced put costs one fdatasync (0.7 ms when it was measured
 * here); a file for each container, with its rename and directory sync, takes three times as long.
 */
/** The container that "container:NAME" names; null for other modes. */
export const sharedWith = (networkMode: string): string | null =>
  networkMode.startsWith('container:') ? networkMode.slice('container:'.length) : null

/** Reads and writes the records. */
export class RecordStore {
  readonly #db: RecordDatabase<ContainerRecord>

  constructor(private readonly options: { readonly path: string; readonly scratchDir: string }) {
    this.#db = new RecordDatabase(options)
  }

  /** Opens the database, and returns all records. @throws unavailable `dataRootInUse` if another daemon has it open */
  async open(): Promise<ContainerRecord[]> {
    const { path } = this.options
    try {
      const records = (await this.#db.open()).map(([, record]) => record)
      const newer = records.find((r) => r.version > RECORD_VERSION)
      if (!newer) return records
      await this.#db.close()
      throw newerFormat(`the record of container ${newer.name} in ${path}`, {
        found: newer.version,
        known: RECORD_VERSION,
      })
    } catch (caught) {
      if ((caught as { cause?: { code?: string } }).cause?.code !== 'LEVEL_LOCKED') throw caught
      throw unavailable(
        'dataRootInUse',
        `cannot open ${path}: another daemon uses this data root; stop it or give this one another --data-root`,
        { path },
        { cause: caught },
      )
    }
  }

  close(): Promise<void> {
    return this.#db.close()
  }

  /** The record is on disk when this resolves. That of a replaceable container is not fsynced, as with `putNoSync`. */
  put(record: ContainerRecord): Promise<void> {
    return this.#db.write([{ key: record.id, value: record }], !record.isReplaceable)
  }

  /** Writes a state change. Like `put`, but on a full disk the write is retried once there is space. */
  putState(record: ContainerRecord): Promise<void> {
    return this.#db.writeState(record.id, record, !record.isReplaceable)
  }

  /**
   * Like `putState` without fsync: the record survives a SIGKILL of the daemon, but perhaps not a power failure. For
   * state that is rediscovered, or obsolete, after a reboot.
   */
  putNoSync(record: ContainerRecord): Promise<void> {
    return this.#db.writeState(record.id, record, false)
  }

  remove({ id, isReplaceable }: Pick<ContainerRecord, 'id' | 'isReplaceable'>): Promise<void> {
    return this.#db.write([{ key: id }], !isReplaceable)
  }
}
