// A local file or directory that a deploy sends to the cluster, with the messages for what can go wrong in reading it.

import { createHash } from 'node:crypto'
import { existsSync, lstatSync, readlinkSync, realpathSync, type Stats } from 'node:fs'
import { basename, dirname, join, relative, resolve } from 'node:path'
import {
  decodeName,
  type Tree,
  TreeChangedError,
  type TreeEntry,
  treeDigest,
  walkTree,
} from '../../common/directory-tree.js'
import { isDesktopFile, isFinderSettings } from '../../common/rules/desktop-files.js'
import { isSystemPath, isWithin } from '../../common/rules/mount-paths.js'
import { isPlaceholder } from '../../common/rules/project-files.js'
import { isBackupKeyFile } from '../backup-key-files.js'
import { Exit } from '../command.js'
import type { OmittedFiles } from './contract.js'
import { NOT_TRACKED, type TrackedDirectory, trackedDirectory } from './git.js'
import { accessWarnings, type Ownership, ownershipOf, type PathUser } from './local-owners.js'
import { type ArchiveOptions, archiveTree } from './tree-archive.js'

/** A local path, and its form in messages. */
export interface SourcePath extends Tree, OmittedFiles {
  readonly displayPath: string
  /** Finds the services that mount it, and their users. */
  readonly users?: () => Promise<readonly PathUser[]>
}

/** The options of `scanSource`. */
export interface ScanOptions {
  readonly projectDirectory: string
  readonly signal?: AbortSignal
  /** Receives each entry. It may throw to end the scan. */
  readonly onEntry?: (entry: TreeEntry) => void
  /** Includes the files of the Finder and of Windows, as the first copy of a writable path may. */
  readonly withDesktopFiles?: boolean
}

/** A scanned source. Its methods throw an `Exit` with the path and the remedy. */
export interface LocalSource extends Ownership {
  readonly exists: boolean
  /** The total size of the files. */
  readonly sizeBytes: number
  /** The total size without the holes of sparse files. */
  readonly diskBytes: number
  /** The number of entries other than directories. */
  readonly fileCount: number
  /** Whether files of the Finder or of Windows were left out. */
  readonly hasDesktopFiles: boolean
  /** The first of those that a user may have stored on purpose, relative to the source; null without any. */
  readonly omittedFile: string | null
  /** The paths of the files that were left out because they have a backup key. */
  readonly backupKeyFiles: readonly string[]
  /** The number of files that are neither empty nor placeholders. */
  readonly contentFileCount: number
  /** A digest of who may read and execute each entry. */
  readonly permissionsDigest: string
  /** Returns a warning for each service that could not use the copy. */
  accessWarnings(): Promise<string[]>
  /** Warnings about what a copy lacks, to print when the source is sent. */
  readonly warnings: readonly string[]
  /** Returns the digest of the contents. It reads the files, unless an earlier call or `archive` has. */
  digest(): Promise<string>
  /** Streams a pax archive. It fails before its end if the source changes meanwhile, or has changed since `digest`. */
  archive(options?: Pick<ArchiveOptions, 'onProgress' | 'rootName'>): AsyncGenerator<Uint8Array>
}

/** The error for a path that this user may not read. */
export class Unreadable extends Exit {}

/** Scans a source's metadata, and reads no contents. A missing path is an empty directory. */
export async function scanSource(source: SourcePath, options: ScanOptions): Promise<LocalSource> {
  const { signal } = options
  let hasDesktopFiles = false
  let omittedFile: string | null = null
  const excludes = (name: string): boolean => {
    if (source.omitted?.has(name)) return true
    const isExcluded = !options.withDesktopFiles && isDesktopFile(name)
    hasDesktopFiles ||= isExcluded
    if (isExcluded && !isFinderSettings(name)) omittedFile ??= name
    return isExcluded
  }
  const backupKeyFiles = new Set<string>()
  const excludesFile = (path: Buffer, stats: Stats): boolean => {
    const isKey = isBackupKeyFile(path, stats)
    if (isKey) backupKeyFiles.add(path.toString())
    return isKey
  }
  const tree = { ...source, path: resolveSource(source, options.projectDirectory), excludes, excludesFile }
  const fail = (error: unknown): never => {
    throw readError(error, tree)
  }
  let knownDigest: string | undefined
  const onDigest = (digest: string): void => {
    knownDigest ??= digest
    if (digest !== knownDigest) throw new TreeChangedError(tree.path)
  }
  const summary = await summarize(tree, options).catch(fail)
  const { owners, ownersKey } = await ownershipOf(tree).catch(fail)
  return {
    ...summary,
    hasDesktopFiles,
    omittedFile,
    backupKeyFiles: [...backupKeyFiles],
    warnings: omittedFile === null ? summary.warnings : [...summary.warnings, omissionWarning(source, omittedFile)],
    owners,
    ownersKey,
    accessWarnings: async () => accessWarnings({ ...tree, owners }, (await source.users?.()) ?? []).catch(fail),
    async digest() {
      knownDigest ??= await treeDigest(tree, signal).catch(fail)
      return knownDigest
    },
    async *archive(archiveOptions) {
      try {
        yield* archiveTree(tree, { ...archiveOptions, owners, signal, onDigest })
      } catch (error) {
        fail(error)
      }
    },
  }
}

const omissionWarning = ({ displayPath }: SourcePath, name: string): string =>
  `${displayPath}/${name} is left out, as are all files with the names that macOS and Windows use for metadata: to send it, rename it`

/**
 * Resolves the symbolic links in a source's own path, as a bind mount does.
 * @throws Exit if a path in the project leads out of it: the Compose file would not show what is sent
 */
export function resolveSource(source: SourcePath, projectDirectory: string): string {
  let real: string
  try {
    real = realPath(source.path)
  } catch (error) {
    throw readError(error, source)
  }
  const project = realPath(projectDirectory)
  if (isWithin(source.path, projectDirectory) && !isWithin(real, project))
    throw new Exit(
      1,
      `${source.displayPath} leaves the project through a symbolic link, to ${real}: move the files into the project, or mount them as ${relative(project, real)} to send them`,
    )
  return real
}

/** Returns the test for the files that a deploy does not send of a directory, by their relative paths. */
export const exclusionsOf =
  ({ omitted }: OmittedFiles, withDesktopFiles = false) =>
  (name: string): boolean =>
    Boolean(omitted?.has(name)) || (!withDesktopFiles && isDesktopFile(name))

/** Asks git about the files of a path that a deploy sends. A single file is never fully tracked. */
export function trackedSource(source: SourcePath, projectDirectory: string): TrackedDirectory {
  if (source.fileName)
    return { ...NOT_TRACKED, notCheckedOut: source.tracked?.some(({ isCheckedOut }) => !isCheckedOut) ? [''] : [] }
  const isLeftOut = (name: string): boolean =>
    isFinderSettings(name) ||
    Boolean(source.omitted?.has(name)) ||
    (source.mountPoints ?? []).some((point) => isWithin(name, point.name))
  return trackedDirectory(
    resolveSource(source, projectDirectory),
    realPath(projectDirectory),
    isLeftOut,
    source.tracked,
  )
}

/** Resolves the symbolic links in a path as realpath(3) does, but allows its last components to be missing. */
export function realPath(path: string): string {
  try {
    return realpathSync(path)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    const parent = realPath(dirname(path))
    const isDanglingLink = lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink()
    return isDanglingLink ? realPath(resolve(parent, readlinkSync(path))) : join(parent, basename(path))
  }
}

type Summary = Pick<
  LocalSource,
  'exists' | 'sizeBytes' | 'diskBytes' | 'fileCount' | 'contentFileCount' | 'permissionsDigest' | 'warnings'
>

async function summarize(tree: SourcePath, options: ScanOptions): Promise<Summary> {
  const project = realPath(options.projectDirectory)
  const permissions = createHash('sha256')
  const totals = { sizeBytes: 0, diskBytes: 0, fileCount: 0, contentFileCount: 0 }
  // One example of each kind is enough.
  const warnings = new Map<TreeEntry['type'], string>()
  for await (const entry of walkTree(tree, options.signal)) {
    options.onEntry?.(entry)
    const { type, stats } = entry
    if (tree.fileName && stats && isBackupKeyFile(entry.path, stats))
      throw new Exit(
        1,
        `${tree.displayPath} has a backup key, which opens all data and secrets: remove the mount, or if the service needs the key, give it as a secret`,
      )
    if (type === 'socket') continue
    permissions.update(`${readPermissions(entry)}\n`)
    if (type !== 'directory') totals.fileCount++
    if (type === 'file' && stats) {
      if (stats.size > 0 && !isPlaceholder(entry.name)) totals.contentFileCount++
      totals.sizeBytes += stats.size
      totals.diskBytes += Math.min(stats.size, stats.blocks * 512)
    }
    const warning = warnings.has(type) ? null : entryWarning(entry, tree, project)
    if (warning) warnings.set(type, warning)
  }
  return {
    ...totals,
    exists: existsSync(tree.path),
    permissionsDigest: permissions.digest('hex'),
    warnings: [...warnings.values()],
  }
}

/** Describes who may read and execute an entry. The owner counts only if it matters, since each checkout has its own. */
function readPermissions({ type, stats }: TreeEntry): string {
  if (type === 'symlink') return ''
  const mode = (stats?.mode ?? 0o755) & 0o6555
  return mode === 0o444 || mode === 0o555 ? `${mode}` : `${mode} ${stats!.uid}:${stats!.gid}`
}

function entryWarning(entry: TreeEntry, tree: SourcePath, project: string): string | null {
  if (entry.type !== 'device' && entry.type !== 'symlink') return null
  const path = entry.path.toString()
  if (entry.type === 'device') return `${shownPath(path, tree)} is a device, and is not copied: list it under "devices"`
  const target = resolve(dirname(path), decodeName(entry.target))
  if (isWithin(target, project) || isWithin(target, tree.path)) return null
  // A link to a system path is expected, such as a log that points to /dev/stdout, or a database's link to its socket.
  if (isSystemPath(target)) return null
  return `${shownPath(path, tree)} is a symbolic link that leaves the project, to ${decodeName(entry.target)}. Only the link is copied: if the container does not have its target, replace the link with a copy`
}

const shownPath = (path: string, source: SourcePath): string =>
  isWithin(path, source.path) ? source.displayPath + path.slice(source.path.length) : source.displayPath

/** Converts an error of the file system to a message with the path and the remedy. Other errors stay as they are. */
export function readError(error: unknown, source: SourcePath): unknown {
  const { code, syscall, path = source.path } = error as NodeJS.ErrnoException
  const shown = shownPath(path, source)
  if (error instanceof TreeChangedError || code === 'ENOENT')
    return new Exit(
      1,
      `${shown} changed while it was copied: stop the program that writes to ${source.displayPath}, and run the command again`,
    )
  if (code === 'EACCES' || code === 'EPERM')
    return new Unreadable(
      1,
      `cannot read ${shown}: permission denied. Make it readable, or run the command as its owner or with sudo`,
    )
  if (!syscall) return error
  return new Exit(
    1,
    `cannot read ${shown} (${(error as Error).message.split(',')[0]}): repair or remove it, and run the command again`,
  )
}
