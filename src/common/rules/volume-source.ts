// Volumes that `shoal deploy` fills from a path of the project (docs/internals/project-data.md).
import { createHash } from 'node:crypto'
import { decodeName, type Tree, walkTree } from '../directory-tree.js'

/** Up to this size, a source is copied without a question, and compared by its contents at every deploy. */
export const SMALL_SOURCE_BYTES = 10_000_000
/** How many file names a summary has. */
const SAMPLE_PATHS_MAX = 1000
/** A summary with a limit allows for this many sockets and FIFOs. Further ones count as entries. */
const SPECIAL_FILES_MAX = 10_000

/** What the client says about a version that it has sent. */
export interface VersionInfo {
  /** The `treeDigest` of the contents. */
  readonly Digest: string
  /** The name of the only file, or "" if the source is a directory. */
  readonly FileName: string
  /** Identifies the machine and the project directory that sent the version. */
  readonly Origin: string
  /** The `TreeSummary.fingerprint` of the local path. */
  readonly LocalFingerprint: string
  /** The digest of the local permissions, which `Digest` leaves out. */
  readonly Permissions: string
  /** The contents are data, and no longer follow the project. */
  readonly IsData: boolean
  /** The version also replaces data, which is kept as a retired copy. */
  readonly Replaces: boolean
}

/** The relative paths that a version replaces, and those that it removes. With neither, it replaces the whole volume. */
export interface VersionParts {
  readonly Parts: readonly string[]
  readonly RemovedParts: readonly string[]
  /** Those of both that have to be as they were sent. If a container has changed one, the version is not installed. */
  readonly TrackedParts?: readonly string[] | undefined
}

/** The files that checkouts have sent to a volume: relative paths, each with its `fileDigest`. */
export interface SentFiles {
  readonly Files: readonly (readonly [name: string, digest: string])[]
  /** Whether a file that is not listed was never sent. */
  readonly IsComplete: boolean
}

/** The record of a version, which is stored on its root directory. */
export interface SourceVersion extends VersionInfo {
  readonly ID: string
  readonly Entries: number
  readonly SizeBytes: number
  /** The `TreeSummary.fingerprint` of the directory on the node. */
  readonly Fingerprint: string
  /** It has replaced files, which are now a retired copy. Cleared when another version is installed. */
  readonly HasFormerCopy?: boolean
  /** Of a stored version that is data: the version that has replaced it. */
  readonly ReplacedBy?: string
  /** It has replaced parts that a container had written, which are now a retired copy. */
  readonly HasFormerFiles?: boolean
  /** It has emptied the volume. It does not follow the project, but a rollback can replace it until a container writes. */
  readonly IsEmptied?: boolean
  /** The stored parts that are being installed, and what has to be known to complete that after a crash. */
  readonly Installing?: { readonly Name: string; readonly WasUnchanged: boolean; readonly HasFormerFiles: boolean }
}

/** What a node knows about the contents of a volume. */
export interface SourceContents {
  /** `empty`: never filled or written. `unchanged`: as its version was sent. `data`: anything else. */
  readonly State: 'empty' | 'unchanged' | 'data'
  /** The version that the volume was last filled with. */
  readonly Version: SourceVersion | null
  /** The first files of an unchanged volume. */
  readonly Paths: readonly string[]
  /** The name of the volume's only entry if that is a file, otherwise "". */
  readonly OnlyFile: string
  /** The space that an upload may take. */
  readonly FreeBytes: number
  /** Only with `?files=true`. */
  readonly Sent?: SentFiles
}

/** The response of `GET /shoal/volumes/NAME/source`. */
export interface SourceStatus {
  /** Null until a node has created the volume. */
  readonly Contents: SourceContents | null
  readonly Hostname: string
  /** The version that the volume's services last asked for. "" if there is none, or the home has lost it. */
  readonly WantedVersion: string
}

/** The metadata of a tree, without special files. */
export interface TreeSummary {
  /** The number of entries below the root. */
  readonly entries: number
  readonly sizeBytes: number
  /** The size without the holes of sparse files. */
  readonly diskBytes: number
  /** A digest of names, sizes and the modification times of files. */
  readonly fingerprint: string
  /** The newest modification time of a file. */
  readonly modifiedMs: number
  readonly samplePaths: readonly string[]
}

/** Summarizes a tree without reading its files. The walk ends once it has found more than `entriesMax` entries. */
export async function summarizeTree(tree: Tree, entriesMax = Number.POSITIVE_INFINITY): Promise<TreeSummary> {
  const hash = createHash('sha256')
  const summary = { entries: 0, sizeBytes: 0, diskBytes: 0, modifiedMs: 0, samplePaths: [] as string[] }
  let specialFiles = 0
  for await (const { name, type, stats, target } of walkTree(tree, undefined, entriesMax + SPECIAL_FILES_MAX + 1)) {
    if (name === '') continue
    // A directory that was not read to its end must exceed the limit.
    if (!['directory', 'file', 'symlink'].includes(type) && ++specialFiles <= SPECIAL_FILES_MAX) continue
    summary.entries++
    if (summary.entries > entriesMax) break
    hash.update(`${name}\0${type === 'file' ? `${stats?.size} ${stats?.mtimeMs}` : target}\0`, 'latin1')
    // An empty file may be a mount point, which the runtime creates.
    if (type !== 'file' || !stats?.size) continue
    summary.sizeBytes += stats.size
    summary.diskBytes += Math.min(stats.size, stats.blocks * 512)
    summary.modifiedMs = Math.max(summary.modifiedMs, stats.mtimeMs)
    if (summary.samplePaths.length < SAMPLE_PATHS_MAX) summary.samplePaths.push(decodeName(name))
  }
  return { ...summary, fingerprint: hash.digest('hex') }
}
