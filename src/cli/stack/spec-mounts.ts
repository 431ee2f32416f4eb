import type { MountJson } from '../../common/api/service-spec.js'
import { isSystemMount } from '../../common/rules/mount-paths.js'
import type { ServiceSpec } from '../../compose/stack/index.js'

/** A service's mounts of one type. */
export const mountsOfSpec = (spec: ServiceSpec, type: 'bind' | 'volume' | 'image'): MountJson[] =>
  ((spec.TaskTemplate.ContainerSpec.Mounts ?? []) as MountJson[]).filter((mount) => mount.Type === type)

/** The mounts to which a service can write data that outlives its task: named volumes, and paths of its node. */
export const dataMountsOfSpec = (spec: ServiceSpec): MountJson[] =>
  [
    ...mountsOfSpec(spec, 'volume'),
    ...mountsOfSpec(spec, 'bind').filter(({ Source }) => !isSystemMount(Source!)),
  ].filter(({ Source, ReadOnly }) => Source && !ReadOnly)

/** The image that a service runs, and those that it mounts. */
export const imagesOfSpec = (spec: ServiceSpec): string[] => [
  spec.TaskTemplate.ContainerSpec.Image,
  ...mountsOfSpec(spec, 'image').map((mount) => mount.Source!),
]
