import { posix } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { type Mount, MountType, type ServiceSpec } from '#proto'
import { printable } from '../../common/printable.js'

const namedVolumes = (spec: ServiceSpec | null): Mount[] =>
  (spec?.task?.container?.mounts ?? []).filter((m) => m.type === MountType.VOLUME && m.source !== '')

const driverOf = ({ volumeDriver: d }: Mount): unknown => [d?.name || 'local', { ...d?.options }]

/** One warning for each volume whose driver or options an update changes. Nodes use them only to create the volume. */
export function volumeWarnings(spec: ServiceSpec, old: ServiceSpec | null): string[] {
  const before = namedVolumes(old)
  const changed = namedVolumes(spec).filter(
    (m) => m.volumeDriver && before.some((b) => b.source === m.source && !isDeepStrictEqual(driverOf(b), driverOf(m))),
  )
  return [...new Set(changed.map((m) => m.source))].map(
    (name) =>
      `volume ${name}: nodes that already have it keep its old driver and options: use a new name, or remove the volume on those nodes`,
  )
}

/** One warning for each VOLUME of the image that the service does not mount: every task gets a new, empty one. */
export function imageVolumeWarnings(spec: ServiceSpec, imageVolumes: readonly string[]): string[] {
  const normal = (path: string): string => posix.resolve('/', path)
  const targets = new Set(spec.task?.container?.mounts.map((m) => normal(m.target)))
  return imageVolumes
    .filter((path) => !targets.has(normal(path)))
    .map(
      (path) =>
        `the image keeps data in ${printable(path)}, which is empty for each new task: to keep it, mount a named volume there`,
    )
}
