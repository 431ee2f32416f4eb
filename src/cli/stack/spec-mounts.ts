import type { ServiceSpec } from '../../compose/stack/index.js'

/** A mount of a service in the Engine API. */
export interface SpecMount {
  readonly Type?: string
  readonly Source?: string
  readonly Target: string
  readonly ReadOnly?: boolean
  readonly VolumeOptions?: {
    readonly Labels?: Readonly<Record<string, string>>
    readonly DriverConfig?: { readonly Options?: Readonly<Record<string, string>> }
  }
  readonly ImageOptions?: { readonly Subpath?: string }
}

/** A service's mounts of one type. */
export const mountsOfSpec = (spec: ServiceSpec, type: 'bind' | 'volume' | 'image'): SpecMount[] =>
  ((spec.TaskTemplate.ContainerSpec.Mounts ?? []) as SpecMount[]).filter((mount) => mount.Type === type)

/** The image that a service runs, and those that it mounts. */
export const imagesOfSpec = (spec: ServiceSpec): string[] => [
  spec.TaskTemplate.ContainerSpec.Image,
  ...mountsOfSpec(spec, 'image').map((mount) => mount.Source!),
]
