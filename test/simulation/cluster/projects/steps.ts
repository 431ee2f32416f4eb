// The steps of a scenario: what a person does on a laptop, what the application writes, and faults.
import { parse } from 'yaml'
import type { Project } from './project.js'

/** Everything that determines a run. */
export interface Scenario {
  /** The seed for ids and delays. */
  readonly seed: number
  /** The host names, separated by spaces. Names that begin with m are managers. */
  readonly hosts: string
  readonly steps: readonly Step[]
}

/** A step that has nothing to act on is skipped, so any step can be removed. A checkout is written LAPTOP/DIRECTORY. */
export type Step =
  | ComposeStep
  | EditStep
  | CloneStep
  | CommandStep
  | WriteStep
  | RemedyStep
  | FaultStep
  | WaitStep
  | ExitStep
  | RehearsalStep
  | PublishStep

/** Writes the compose.yaml of a checkout. A new checkout also gets `FIRST_FILES`. */
export interface ComposeStep extends Project {
  readonly compose: string
}

/** Writes a file of a checkout. Without `text` and `megabytes`, it removes a file or directory. */
export interface EditStep {
  readonly edit: string
  readonly in: string
  readonly text?: string
  readonly megabytes?: number
}

export interface CloneStep {
  readonly clone: string
  readonly to: string
  /** The paths that are not in git. */
  readonly without?: readonly string[]
}

export interface CommandStep {
  /**
   * The arguments, separated by spaces. `POINT:N:VOLUME` stands for the ID in line N of `volume points -q VOLUME`.
   * `BACKUP:N:VOLUME` and `RETIRED:N:VOLUME` stand for that of the Nth backup or retired copy in `volume history VOLUME`.
   */
  readonly shoal: string
  readonly in: string
  /** The manager; by default m1. */
  readonly on?: string | undefined
  /** A deployer; by default root. */
  readonly as?: string | undefined
  /** The API version of an older client. */
  readonly api?: string
  /** Whether the following steps go on without waiting for the command. */
  readonly background?: boolean
  /** Whether the application writes to its data every second meanwhile. */
  readonly writes?: boolean | undefined
  readonly meanwhile?: Disturbance | undefined
}

/** What happens just before a command sends one of its requests. */
export interface Disturbance {
  /** Counts from 1. */
  readonly request?: number
  /** The phase of a deployment at whose beginning the disturbance happens, in place of a request. */
  readonly phase?: string
  /** The delay after that, in ms. */
  readonly afterMs?: number
  /** The home of the project's data loses power for this long. */
  readonly homeOffSeconds?: number
  /** The registry refuses all requests for this long. */
  readonly registryOffSeconds?: number
  /** A release that is published and deployed by the schedule while the request waits. A deploy that the leader has is not delayed. */
  readonly publish?: string
  readonly signal?: 'INT' | 'KILL'
  readonly fault?: Fault
  /** Another command, which root runs. */
  readonly shoal?: string
}

/** A fault of workloads/faults.ts. */
export interface Fault {
  readonly name: string
  readonly seconds: number
  readonly victim: 'leader' | 'any'
  readonly seed: number
}

/** A container writes a row to one of its mounts. */
export interface WriteStep {
  /** The mount's target. */
  readonly write: string
  readonly stack: string
  readonly service: string
  /** The writer, which by default is a task. */
  readonly by?: 'one-off' | 'compose'
  readonly megabytes?: number | undefined
}

/** Runs the first remedy that begins with these words, of those that the last command and `shoal status` have printed. */
export interface RemedyStep {
  readonly remedy: string
}

export interface FaultStep {
  readonly fault: Fault
}

/** A step that waits for a number of seconds. */
export interface WaitStep {
  readonly wait: number
}

/** The one-off containers of this stack exit. */
export interface ExitStep {
  readonly exit: string
}

/** Moves the tag of a stack's shared image to this release. If the stack has a schedule, the step includes its update. */
export interface PublishStep {
  readonly publish: string
  readonly stack: string
  /** An architecture that no host has, whose image is added to the release. */
  readonly platform?: string
}

/** Deploys a release of rehearsed-store.ts with `--rehearse`. It is good, fails on real rows or in production, or migrates slowly. */
export interface RehearsalStep {
  readonly rehearse: 'good' | 'rows' | 'production' | 'slow' | 'page' | 'hang' | 'port'
  /** Whether the release is an image under the same tag, which the leader deploys by its schedule. */
  readonly isScheduled?: boolean
  readonly meanwhile?: Disturbance | undefined
}

export function parseScenario(text: string): Scenario {
  const { seed, hosts, steps } = parse(text) ?? {}
  if (!Number.isInteger(seed) || typeof hosts !== 'string' || !Array.isArray(steps))
    throw new Error('a scenario needs the keys seed, hosts and steps')
  return { seed, hosts, steps }
}
