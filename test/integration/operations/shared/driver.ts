// What an action or a fault needs of a cluster. A lab implements it with commands and real faults, and the simulation
// with calls of its managers. A command that fails or is killed throws a ShoalError, and may still have had its effect.
import type { Clock, Rng } from '../../../../src/common/index.js'
import type { Role } from '../cluster-state.js'
import type { Step } from '../generator.js'
import type { ListedBackup, Volume } from '../observations.js'

/** The state at a command's success. Null if it is unknown, as when another command may have changed it since. */
export type Observed<T> = T | null

/** Each step has its own. Hosts are given by name. */
export interface Driver extends StepDriver {
  readonly faults: FaultDriver
  readonly stack: StackDriver
  readonly secret: SecretDriver
  readonly domains: DomainDriver
  readonly moves: MoveDriver
  readonly backups: BackupDriver
  readonly nodes: NodeDriver
  readonly users: UserDriver
}

export type Part = Exclude<keyof Driver, keyof StepDriver>
/** A workload of the simulation implements only the parts that it has set up. */
export type DriverWith<P extends Part> = StepDriver & Pick<Driver, P>
/** By the names of the steps. */
export type Definitions<P extends Part> = Readonly<Record<string, (driver: DriverWith<P>) => Promise<unknown>>>

export interface StepDriver {
  readonly step: Step<string>
  readonly rng: Rng
  /** The true time. */
  readonly clock: Pick<Clock, 'now' | 'sleep'>
  hosts(): string[]
  /** The host that the step is about. */
  victim(): Promise<string>
  /** Fails the run if a command has succeeded without its effect. */
  expectEffect(hasEffect: boolean, otherwise: string): void
}

export interface Links {
  readonly from: string[]
  readonly to: string[]
  readonly oneWay: boolean
}

/** Each lasts for the step's duration, and resolves when it has ended. */
export interface FaultDriver {
  powerOff(host: string): Promise<void>
  killDaemon(host: string): Promise<void>
  freeze(host: string): Promise<void>
  isolate(host: string): Promise<void>
  cut(links: Links): Promise<void>
  dropPackets(host: string): Promise<void>
  fillDisk(host: string): Promise<void>
  fillTarget(): Promise<void>
  shiftClock(host: string, byMs: number): Promise<void>
  takeDown(server: 'registry' | 'CA' | 'receiver'): Promise<void>
  killCommand(): Promise<void>
}

export interface ServiceState {
  readonly name: string
  /** Identifies what its specification runs. */
  readonly release: string
  readonly isBad: boolean
  readonly isPaused: boolean
  readonly replicas: number
  /** Those that run, and are meant to. */
  readonly tasks: readonly { readonly id: string; readonly release: string }[]
}

export interface Deployed {
  /** The releases that were asked for, by the names of their services. */
  readonly wanted: Readonly<Record<string, string>>
  readonly services: readonly ServiceState[]
}

export interface StackDriver {
  /** Of a new release. */
  deploy(options: { readonly isGood: boolean; readonly rollbackOnFailure: boolean }): Promise<Observed<Deployed>>
  rollBack(): Promise<Observed<Deployed>>
  /** Returns the number of replicas. */
  scale(replicas: number): Promise<Observed<number>>
}

export interface SecretDriver {
  /** Returns the services or tasks that keep an earlier value. */
  update(value: string): Promise<Observed<string[]>>
}

export interface DomainDriver {
  readonly names: readonly string[]
  renew(name: string): Promise<void>
  /** Identifies the domain's certificate. Null if its last order has failed, or no service has the domain. */
  certificate(name: string): Promise<string | null>
}

export interface Cancellable {
  /** Identifies the volume's operation that is in progress. */
  current(volume: string): Promise<string | undefined>
  cancel(volume: string): Promise<unknown>
}

export interface MoveDriver extends Cancellable {
  readonly volumes: readonly string[]
  /** Without a host, to any other. */
  move(volume: string, host?: string): Promise<Observed<{ readonly target: string; readonly home: string }>>
}

export interface BackupDriver extends Cancellable {
  backUp(volume: Volume): Promise<unknown>
  /** Records it in the observations, for the checks of the data. */
  restore(volume: Volume, host?: string): Promise<void>
  list(volume: Volume): Promise<Observed<readonly ListedBackup[]>>
}

export interface NodeDriver {
  /** Returns the tasks that still run there. */
  drain(host: string, order: 'start-first' | 'stop-first'): Promise<Observed<string[]>>
  /** This and `setRole` are repeated while the cluster is unavailable. */
  activate(host: string): Promise<unknown>
  setRole(host: string, role: Role): Promise<unknown>
  /** The hosts that are meant to have the role. */
  withRole(role: Role): string[]
  isManager(host: string): Promise<boolean>
  unreachable(): Promise<string[]>
  /** One change of the members at a time, as an operator would make them. */
  changeMembers(work: () => Promise<void>): Promise<void>
  replaceHost(): Promise<void>
  restartDaemon(host: string): Promise<void>
  /** Returns the tasks that are not on the node that they were moved to. */
  rebalance(): Promise<Observed<string[]>>
}

export interface UserDriver {
  create(name: string): Promise<unknown>
  remove(name: string): Promise<unknown>
  exists(name: string): Promise<boolean>
}
