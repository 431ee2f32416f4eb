import { mkdir } from 'node:fs/promises'
import { dirname } from 'node:path'
import { parseWithChecksum, stringifyWithChecksum } from '../../common/checksummed-json.js'
import { replaceFile, syncDirectory } from '../../common/durable-file.js'
import { invalid } from '../../common/errors.js'
import type { Int64 } from '../../common/int64.js'
import type { Labels } from '../../common/rules/labels.js'
import { readIfExists } from '../files.js'
import type { MigrationModules, NodeAddress, Ports } from './contract.js'
import type { Placement, Port, ServiceSpec, UpdateConfig } from './objects.js'

export const PROGRESS_FORMAT = 1

/**
 * A phase is saved before its first change, and all of its changes are idempotent.
 *
 *     preparing ─> prepared ─> draining ─> copying ─> starting ─> switched
 *         └───────────┴───────────┴───────────┴──────────┴───────────┴─> reverting ─> restoring ─> reverted
 *
 * Shoal's tasks run only from `starting` to `reverting`, and Docker's units are masked for all of that time. Volumes are
 * copied to Shoal only in `copying`, and back only in `reverting`.
 */
export type Phase =
  'preparing' | 'prepared' | 'draining' | 'copying' | 'starting' | 'switched' | 'reverting' | 'restoring' | 'reverted'

export interface NodeRecord extends NodeAddress {
  readonly isManager: boolean
  /** In Docker's swarm, before the switch. */
  readonly availability: string
  readonly dockerRoot: string
  /** The unit file of docker.service. systemd does not show it while the unit is masked. */
  readonly unitFile: string
  /** The names of the containers that are no tasks, and ran in Docker. */
  readonly containers: readonly string[]
}

export interface Endpoint {
  readonly address: string
  readonly port: number
}

/** How a service is created in Shoal. */
export interface ImportedService {
  /** With Shoal's IDs. */
  readonly spec: ServiceSpec
  readonly state: 'running' | 'completed' | 'stopped'
  /** Constraints that the service has until its first tasks run. Only managers of version 0.2.0 need them. */
  readonly pins: readonly string[]
  /** The ports that Docker has chosen. They are in the spec for the same time. */
  readonly assignedPorts: readonly Port[]
}

/** A task that had a node in Docker, and was meant to run. */
export interface TaskRecord {
  /** 0 in a global service. */
  readonly slot: number
  readonly nodeId: string
  /** Docker's ID of its node in Shoal. It differs only if the home of a volume is elsewhere. */
  readonly targetNodeId: string
  /** Null if it was not running. */
  readonly container: {
    /** Its image and, if the plan has announced it, the one that has that name now. */
    readonly imageIds: readonly string[]
    /** By path in the container: the names of volumes and the sources of bind mounts that a new task gets too. */
    readonly mounts: Readonly<Record<string, string>>
  } | null
}

/** A service as it was in Docker just before the switch. */
export interface ServiceRecord {
  readonly dockerId: string
  readonly name: string
  readonly runningTasks: number
  /** Absent if version 0.2.0 has begun the switch. */
  readonly tasks?: readonly TaskRecord[]
  /** Whether a revert has to return each task to its node. */
  readonly keepsNodes?: boolean
  /** What a revert changes in Docker's spec while it places the slots. */
  readonly original?: { readonly platforms: Placement['Platforms']; readonly updateConfig: UpdateConfig | undefined }
  /** The sources of bind mounts that differ in Shoal, by Docker's. */
  readonly bindSources?: Readonly<Record<string, string>>
  /** Its published TCP ports that answered. */
  readonly endpoints: readonly Endpoint[]
  readonly stopGraceMs: number
  /** Constraints that it has in Docker from the switch to the revert. */
  readonly pins: readonly string[]
  /** The value of ForceUpdate that starts its tasks again; null if its restart policy does. */
  readonly forceUpdate: Int64 | null
  /** Null if it is skipped. */
  readonly imported: ImportedService | null
}

export interface VolumeRecord {
  readonly name: string
  /** Docker's IDs of the nodes on which it is copied. */
  readonly nodeIds: readonly string[]
  readonly home: string | null
  /** The nodes on which Docker's tasks had it mounted. Replicas on other nodes than the home had copies of their own. */
  readonly usedOn: readonly string[]
  /** What it and its mounts get in Shoal beside Docker's labels. */
  readonly labels?: Labels
}

export interface SwitchRecord {
  readonly id: string
  readonly startedMs: number
  readonly isAutolocked: boolean
  /** Whether managers had version 0.2.0. Only the progress files of versions before 0.8.0 have it. */
  readonly hasOlderManagers?: boolean
  /** By Docker's node ID. */
  readonly shoalNodeIds: Readonly<Record<string, string>>
  readonly services: readonly ServiceRecord[]
  readonly volumes: readonly VolumeRecord[]
  /** A digest of each service, secret and config in Docker when the switch began, by kind and name. */
  readonly dockerDigests: Readonly<Record<string, string>>
  /** A digest of each service, secret and config in Shoal when the switch ended, by kind and name. */
  readonly digests?: Readonly<Record<string, string>>
}

/** The progress file. It has no values of secrets and no keys. */
export interface Progress {
  readonly format: number
  readonly phase: Phase
  readonly dockerClusterId: string
  readonly ports: Ports
  readonly nodes: readonly NodeRecord[]
  /** By kind and name: which version of Docker's object was created in Shoal. */
  readonly imported: Readonly<Record<string, string>>
  /** From the phase `draining` on. */
  readonly switch?: SwitchRecord
  /** From the phase `reverting` on. `data` is null if Shoal's tasks never ran; `volumes` are copied back. */
  readonly revert?: { readonly data: 'copy' | 'old' | null; readonly volumes: readonly VolumeRecord[] }
  /** In a revert before any switch: the IDs and host names of Shoal's nodes, which no manager lists once they leave. */
  readonly shoalMembers?: readonly (readonly [string, string])[]
}

/** The progress of a migration whose switch has begun. */
export type Switching = Progress & { readonly switch: SwitchRecord }

export function progressFile(path: string): MigrationModules['progress'] {
  return {
    async load() {
      const data = await readIfExists(path)
      if (data === null) return null
      let progress: Progress
      try {
        progress = parseWithChecksum<Progress>(data)
      } catch (caught) {
        throw invalid(
          'damagedRecord',
          `${path} is damaged (${(caught as Error).message}): see "Reverting by hand" in docs/reference/migration.md`,
        )
      }
      if (progress.format !== PROGRESS_FORMAT)
        throw invalid('newerFormat', `${path} has format ${progress.format}: use the version of Shoal that wrote it`)
      return progress
    },
    async save(progress) {
      if (await mkdir(dirname(path), { recursive: true, mode: 0o700 })) await syncDirectory(dirname(dirname(path)))
      await replaceFile(path, stringifyWithChecksum(progress))
    },
  }
}
