// How much data a project has, and the size that `shoal protect` proposes for it.

import type { Api } from '../api.js'
import { Exit } from '../command.js'
import { stableName } from '../compose/stable-name.js'
import type { Classification } from '../deploy/classify-mounts.js'
import { isProjectData } from '../deploy/data-group.js'
import { scanSource } from '../deploy/local-source.js'
import { activeCopy, fetchProjectVolumes, measureVolumes } from './project-volumes.js'

/** A measurement of a project's data. */
export interface DataSize {
  /** Null if a node does not answer, a local path cannot be read, or a host's path has yet to be imported. */
  readonly dataBytes: number | null
  /** A value for `shoal.size`; "" without `dataBytes`. */
  readonly proposal: string
}

const GIB = 1024 ** 3
/** Snapshots keep what a database overwrites, so it needs about this multiple of its data. */
const SIZE_FACTOR = 3
/** PostgreSQL's write-ahead log alone grows to 1 GiB. */
const SIZE_GIB_MIN = 2

/** Measures the project's volumes in the cluster, and the local paths of those that do not exist yet. */
export async function measureData(api: Api, { project, sources, imports }: Classification): Promise<DataSize> {
  const existing = (await fetchProjectVolumes(api, project)).filter(isProjectData).map(({ current }) => current)
  const local = sources.filter(
    ({ volumeKey }) => !existing.some(({ Name }) => Name === project.volumes[volumeKey]?.name),
  )
  const scans = local.map((source) =>
    scanSource(source, { projectDirectory: project.directory }).then(
      ({ diskBytes }) => diskBytes,
      (error: unknown) => (error instanceof Exit ? null : Promise.reject(error)),
    ),
  )
  const sizes = await Promise.all([measureVolumes(api, existing), ...scans])
  const isImported = (path: string): boolean =>
    existing.some(({ Name }) => Name === project.volumes[stableName(path)]?.name)
  if (sizes.includes(null) || !imports.every(isImported)) return { dataBytes: null, proposal: '' }
  const dataBytes = sizes.reduce<number>((sum, size) => sum + size!, 0)
  const currentSizes = existing.map((volume) => activeCopy(volume)?.FileSystem?.Size ?? 0)
  const proposedBytes = Math.max(SIZE_GIB_MIN * GIB, SIZE_FACTOR * dataBytes, ...currentSizes)
  return { dataBytes, proposal: `${Math.ceil(proposedBytes / GIB)}G` }
}
