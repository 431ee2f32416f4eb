// What sequences need of a cluster. The soak implements it on a lab, and the simulation on its model.
import type { Clock } from '../../../src/common/index.js'
import type { Command } from './command.js'

export const MANAGER = 'm1'
export const WORKERS: readonly string[] = ['w1', 'w2']
export const HOSTS: readonly string[] = [MANAGER, ...WORKERS]

/** The IDs of the writes that a copy of a volume has. */
export type Writes = readonly number[]
/** Writes by the full name of their volume. */
export type Contents = Readonly<Record<string, Writes>>
export type Labels = Readonly<Record<string, string>>

/** A stack file. Its names lack the stack's prefix. */
export interface Release {
  /** A change replaces the tasks. */
  readonly version: number
  /** Whether a constraint keeps the tasks off the manager. */
  readonly needsWorker: boolean
  /** The volumes that each service mounts. */
  readonly services: Readonly<Record<string, readonly string[]>>
  readonly volumes: Readonly<Record<string, Labels>>
}

export interface Outcome {
  /** Whether the exit status is 0. */
  readonly ok: boolean
  readonly output: string
}

export interface VolumeStatus {
  readonly name: string
  /** As in `volume ls --cluster`. */
  readonly status: string
  readonly group: string | null
  /** A hostname. */
  readonly home: string | null
  readonly isMoving: boolean
  /** Whether tasks can use it: the home has activated the current generation. */
  readonly isReady: boolean
  /** The time, in ms since 1970, up to which its last failover claims to have kept all writes; null without a failover. */
  readonly failoverKeptUntilMs: number | null
}

export interface RunningTask {
  /** Writes to each of its volumes. Returns what they have then, or null if the write was not acknowledged. */
  write(id: number): Promise<Contents | null>
}

export interface StackStatus {
  /** One entry for each service: its task, or null if that does not run or is about to be replaced. */
  readonly tasks: readonly (RunningTask | null)[]
  readonly volumes: readonly VolumeStatus[]
  /** What Shoal says about the stack's problems and waiting tasks, with the remedies. */
  readonly messages: readonly string[]
  /** The hostnames of the nodes that are ready, by node ID. */
  readonly readyNodes: ReadonlyMap<string, string>
}

/** A copy of a volume that a command can read. */
export interface Copy {
  /** What `--copy` takes; "" for a volume that a container on its host would mount. */
  readonly id: string
  readonly isRetired: boolean
  readonly host: string
  /** The name of the volume or group that it is a copy of. */
  readonly owner: string
  readonly writes: Writes
}

export interface Driver {
  readonly clock: Clock
  /** Deploys without waiting for the tasks. */
  deploy(stack: string, release: Release): Promise<Outcome>
  /** Runs a command on the manager, and confirms its question. Only backups, repairs and restores are waited for. */
  run(command: Command): Promise<Outcome>
  /** Returns a status that was read after the call. It takes about two seconds, so loops need no pause. */
  status(stack: string): Promise<StackStatus>
  /** What each of the stack's tasks has found in its volumes when it started, the earliest first. */
  starts(stack: string): readonly Contents[]
  copies(volume: string): Promise<Copy[]>
  /** Damages the backup repository of a volume or group. Returns false if that has no backup. */
  damageBackups(name: string, part: 'index' | 'data'): boolean
  /** Both resolve when the manager has noticed the change. */
  powerOff(host: string): Promise<void>
  powerOn(host: string): Promise<void>
  /** All hosts leave their swarm and form a new one, with the same backup target. */
  newSwarm(): Promise<void>
  /** `swarm backup`. */
  saveState(): Promise<void>
  /** `swarm restore` of the last saved state on the manager's host. */
  restoreState(): Promise<void>
  /** `backup rebuild` on the manager's host. */
  rebuild(options: { readonly withVolumes: boolean }): Promise<Outcome>
}
