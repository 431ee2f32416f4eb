import type { MountJson } from '../../common/api/service-spec.js'
import type { ServiceSpec } from '../../compose/stack/index.js'

/** A service's mounts of one type. */
export const mountsOfSpec = (spec: ServiceSpec, type: 'bind' | 'volume' | 'image'): MountJson[] =>
  ((spec.TaskTemplate.ContainerSpec.Mounts ?? []) as MountJson[]).filter((mount) => mount.Type === type)

/** The image that a service runs, and those that it mounts. */
export const imagesOfSpec = (spec: ServiceSpec): string[] => [
  spec.TaskTemplate.ContainerSpec.Image,
  ...mountsOfSpec(spec, 'image').map((mount) => mount.Source!),
]
