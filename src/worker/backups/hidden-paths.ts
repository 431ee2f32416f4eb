import { posix } from 'node:path'

/** A mount of a container, as the engine reports it. */
export interface ReportedMount {
  readonly type: string
  readonly name: string
  readonly destination: string
}

/** A directory of a volume in whose place the container has an anonymous volume. */
export interface HiddenPath {
  readonly volume: string
  readonly path: string
}

const normalized = (path: string): string => posix.resolve('/', path)

/**
 * Finds the anonymous volumes that a container has below another volume only because of its image's VOLUME. What it
 * writes there seems to be in that volume, and is not. `requested`: the targets of the mounts that the user has given.
 */
export function hiddenPaths(mounts: readonly ReportedMount[], requested: readonly string[]): HiddenPath[] {
  const targets = new Set(requested.map(normalized))
  const volumes = mounts.filter((m) => m.type === 'volume').map((m) => ({ ...m, path: normalized(m.destination) }))
  return volumes
    .filter(({ path }) => !targets.has(path))
    .flatMap(({ path }) =>
      volumes
        .filter((outer) => targets.has(outer.path) && path.startsWith(`${outer.path}/`))
        .map((outer) => ({ volume: outer.name, path })),
    )
}

/** Cause and remedy. */
export const hiddenPathText = ({ volume, path }: HiddenPath): string =>
  `${path} is not in volume ${volume}: the image's VOLUME makes it an anonymous volume, which is new for each task; copy its files out, and mount a named volume at exactly that path`
