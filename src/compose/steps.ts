import type { ExistingNetwork, ExistingVolume } from './drift.js'
import { LABEL } from './labels.js'
import type { Network, Volume } from './model.js'
import type { PreStartRun } from './pre-start.js'

/** A container as the Engine API lists it. */
export interface Container {
  readonly Id: string
  readonly Names: readonly string[]
  readonly State: string
  readonly Labels: Readonly<Record<string, string>>
  readonly Mounts?: readonly {
    readonly Type: string
    readonly Name?: string
    readonly Source: string
    readonly Destination: string
    readonly RW: boolean
  }[]
  readonly NetworkSettings?: {
    readonly Networks?: Readonly<Record<string, { readonly NetworkID?: string } | null>> | null
  }
}

/** What the engine already has of the project. */
export interface Existing {
  readonly containers: readonly Container[]
  readonly networks: readonly ExistingNetwork[]
  readonly volumes: readonly ExistingVolume[]
  /** The ids of images, by the names that the services use for them. */
  readonly images: Readonly<Record<string, string | undefined>>
}

/** One change that brings the engine closer to the project. It runs after the steps in `after`. */
export type Step = { readonly id: string; readonly after: readonly string[] } & (
  | { readonly do: 'createNetwork'; readonly key: string; readonly network: Network }
  | { readonly do: 'createVolume'; readonly key: string; readonly volume: Volume }
  | {
      readonly do: 'create'
      readonly service: string
      readonly number: number
      readonly name: string
      readonly replaces: Container | null
      /** The containers that stop before the replaced one: those of each service, with its dependents before it. */
      readonly stopsFirst?: readonly (readonly Container[])[]
    }
  | { readonly do: 'preStart'; readonly service: string; readonly runs: readonly PreStartRun[] }
  | { readonly do: 'remove' | 'rename'; readonly name: string; readonly container: Container }
  | {
      readonly do: 'start' | 'restart'
      readonly service: string
      readonly name: string
      readonly container: Container | null
    }
)

/** What must be done for a project. */
export interface Plan {
  readonly steps: readonly Step[]
  /** Containers that need no change. */
  readonly kept: readonly Container[]
  readonly warnings: readonly string[]
  /** The version of docker compose whose hashes new containers get (`hashVersion`). */
  readonly version: string
}

/** Which existing containers are replaced: those whose configuration has changed, all, or none. */
export type Recreate = 'changed' | 'always' | 'never'
/** What `up` and similar commands ask for. */
export interface PlanOptions {
  readonly recreate: Recreate
  /** The same for services that were not named, but that named ones depend on. */
  readonly recreateDependencies: Recreate
  /** The services that were named; empty for all. */
  readonly named: readonly string[]
  readonly starts: boolean
  readonly removesOrphans: boolean
  /** Whether containers of services that no longer exist cause no warning. */
  readonly ignoresOrphans?: boolean
  /** Services whose containers are left alone, while their networks and volumes are created. `run` needs this. */
  readonly untouched?: readonly string[]
}

/** The name of a container, without the names that links give it. */
export const containerName = (c: Container): string =>
  (c.Names.find((n) => n.lastIndexOf('/') === 0) ?? c.Names[0] ?? '').slice(1)
/** Whether the container comes from `compose run`. */
export const isOneOff = (c: Container): boolean => c.Labels[LABEL.isOneOff] === 'True'

/** A step as a line for people. */
export function stepText(s: Step): string {
  switch (s.do) {
    case 'createNetwork':
      return `Network ${s.network.name}  Create`
    case 'createVolume':
      return `Volume ${s.volume.name}  Create`
    case 'create':
      return `Container ${s.name}  ${s.replaces ? 'Recreate' : 'Create'}`
    case 'preStart':
      return `Service ${s.service}  Run pre_start`
    case 'remove':
    case 'rename':
      return `Container ${s.name}  ${s.do === 'remove' ? 'Remove' : 'Rename'}`
    default:
      return `Container ${s.name}  ${s.do === 'start' ? 'Start' : 'Restart'}`
  }
}
