// Creates a staged copy with the files of a backup, within the volume's size (docs/internals/volume-backups.md, "Sizes").
import { statfs } from 'node:fs/promises'
import { text } from 'node:stream/consumers'
import type { BackupSnapshot } from '#proto'
import {
  binarySize,
  conflict,
  humanSize,
  isOutOfSpace,
  requireSizeForData,
  ShoalError,
  unavailable,
} from '../../common/index.js'
import { startProgram } from '../../runtime/index.js'
import type { NodeVolumes } from '../volumes/index.js'

type StagedCopy = Awaited<ReturnType<NodeVolumes['stage']>>

/** What a staged copy is made of. */
export interface CopyContents {
  /** The lengths of all files, as restic counts them: with holes, and once for each hard link. */
  readonly dataBytes: number
  readonly backups: readonly BackupSnapshot[]
  /** For a copy of a group. */
  readonly members?: readonly string[]
  readonly fill: (path: string) => Promise<void>
}

interface CopyRequest {
  readonly volume: string
  readonly copyId: string
  /** 0 for a volume without a size. */
  readonly sizeBytes: number
}

/** Returns the filled copy, or leaves nothing. @throws conflict `sizeBelowData`; unavailable `notEnoughSpace`, `diskFull` */
export async function fillCopy(
  volumes: Pick<NodeVolumes, 'stage'>,
  request: CopyRequest,
  contents: CopyContents,
  signal: AbortSignal,
): Promise<StagedCopy> {
  const { volume, copyId, sizeBytes } = request
  const { dataBytes, backups, fill } = contents
  if (sizeBytes === 0) return fillDirectory(await volumes.stage(volume, copyId, 0, dataBytes), contents)
  if (dataBytes >= sizeBytes && !backups.every((backup) => mayComeFromSize(backup, sizeBytes)))
    requireSizeForData(volume, { sizeBytes, dataBytes })
  const copy =
    dataBytes < sizeBytes && (await fillImage(await volumes.stage(volume, copyId, sizeBytes, dataBytes), fill))
  if (copy) return copy
  const restored = await fillDirectory(await volumes.stage(volume, `${copyId}-restored`, 0, dataBytes), contents)
  try {
    return await copySparsely(volumes, request, restored.path, signal)
  } finally {
    await restored.discard()
  }
}

/** Older versions do not record the volume's size, but only a volume that has one is backed up from a snapshot. */
const mayComeFromSize = ({ volumeSizeBytes, mode }: BackupSnapshot, sizeBytes: number): boolean =>
  volumeSizeBytes > 0 ? volumeSizeBytes <= sizeBytes : mode === 'snapshot'

/** Copies restored files into a copy with a size, and makes holes of their zeros, which restic has written out. */
async function copySparsely(
  volumes: Pick<NodeVolumes, 'stage'>,
  { volume, copyId, sizeBytes }: CopyRequest,
  source: string,
  signal: AbortSignal,
): Promise<StagedCopy> {
  const run = async (program: string, ...args: string[]): Promise<string> => {
    const { stdout, done } = startProgram(program, args, signal)
    const [output] = await Promise.all([text(stdout), done])
    return output
  }
  const copyTo = (path: string): Promise<string> =>
    run('cp', '--archive', '--sparse=always', '--reflink=never', '--no-target-directory', source, path)
  const allocatedBytes = 1024 * Number.parseInt(await run('du', '-sk', source), 10)
  // Many small files need the usual share of metadata, and large ones may need that space for data.
  for (const dataBytes of [0, allocatedBytes]) {
    const copy = await fillImage(await volumes.stage(volume, copyId, sizeBytes, dataBytes), copyTo)
    if (copy) return copy
  }
  throw conflict('sizeBelowData', `the backup does not fit into ${binarySize(sizeBytes)}: raise the label shoal.size`)
}

/** Fills a copy that has a size. Returns null, and discards the copy, if the files do not fit. */
async function fillImage(copy: StagedCopy, fill: (path: string) => Promise<unknown>): Promise<StagedCopy | null> {
  try {
    await fill(copy.path)
    return copy
  } catch (e) {
    await copy.discard()
    if (isOutOfSpace(e) || ShoalError.from(e).code === 'diskFull') return null
    throw e
  }
}

/** Fills a copy that is a directory in the data root, or discards it. */
async function fillDirectory(copy: StagedCopy, { dataBytes, fill }: CopyContents): Promise<StagedCopy> {
  try {
    await requireSpace(copy.path, dataBytes)
    await fill(copy.path)
    return copy
  } catch (e) {
    await copy.discard()
    throw explainFullDataRoot(e)
  }
}

async function requireSpace(path: string, dataBytes: number): Promise<void> {
  const { bavail, bsize } = await statfs(path)
  if (bavail * bsize < dataBytes)
    throw unavailable(
      'notEnoughSpace',
      `the backup needs ${humanSize(dataBytes)}, and the data root has ${humanSize(bavail * bsize)} free: free some space, or use another node`,
    )
}

/** Gives a lack of space its remedy, and returns other errors as they are. */
export const explainFullDataRoot = (error: unknown): unknown =>
  isOutOfSpace(error)
    ? unavailable('diskFull', "no space left in this node's data root: free some, or use another node")
    : error
