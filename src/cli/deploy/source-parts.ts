// Finds the files and subdirectories of a writable path that a deploy sends by themselves (docs/reference/projects.md, "Data").

import { lstatSync, readFileSync } from 'node:fs'
import { join, relative, resolve } from 'node:path'
import type { CheckoutFollowed, CheckoutPart, CheckoutSource } from '../../common/api/project-plan.js'
import type { Tree } from '../../common/directory-tree.js'
import { isDesktopFile } from '../../common/rules/desktop-files.js'
import { isWithin } from '../../common/rules/mount-paths.js'
import { isPlaceholder } from '../../common/rules/project-files.js'
import {
  contentDigest,
  hasOtherBytes,
  hasSameBytes,
  LISTED_FILES_MAX,
  listFiles,
  parentsOf,
  sizeOfDigest,
} from '../../common/rules/source-files.js'
import { type SentFiles, SMALL_SOURCE_BYTES, summarizeTree } from '../../common/rules/volume-source.js'
import type { Project } from '../../compose/index.js'
import { isBackupKeyFile } from '../backup-key-files.js'
import { Exit } from '../command.js'
import type { DataSource, DeployContext } from './contract.js'
import { exclusionsOf, readError, resolveSource } from './local-source.js'

/** How many files that were never sent the leader compares with the cluster's, unless git tracks them. */
const CHANGES_MAX = 100

export const MISSING_PART =
  'the path does not exist here, or is behind a symbolic link: check its name, or first get the cluster\'s file with "shoal compose cp"'

/** A path inside a writable one. `name` is relative to the source, and "" for all of it. */
export interface SourcePart<T = DataSource> {
  readonly source: T
  readonly name: string
}

/** Finds the innermost path that contains the given one, which is relative to one of `directories` or as messages show it. */
export function findPart<T extends Pick<DataSource, 'path' | 'displayPath'>>(
  sources: readonly T[],
  given: string,
  directories: readonly string[],
): SourcePart<T> | undefined {
  const innermostFirst = sources.toSorted((a, b) => b.path.length - a.path.length)
  const belowHome = innermostFirst.flatMap(({ path, displayPath }) =>
    given.startsWith('~') && isWithin(given, displayPath) ? resolve(path, `.${given.slice(displayPath.length)}`) : [],
  )
  for (const path of [...belowHome, ...directories.map((directory) => resolve(directory, given))]) {
    const source = innermostFirst.find((other) => isWithin(path, other.path))
    if (source) return { source, name: relative(source.path, path) }
  }
  return undefined
}

export const shownPart = ({ source, name }: SourcePart<Pick<DataSource, 'displayPath'>>): string =>
  name === '' ? source.displayPath : `${source.displayPath}/${name}`

/** What a deploy asks for below one source, as relative paths. */
export interface PartRequests {
  readonly replaced: readonly string[]
  readonly followed: readonly string[]
  /** The parts whose other changes are not listed. */
  readonly kept: readonly string[]
}

interface PartsInput extends PartRequests {
  readonly source: DataSource
  readonly sent: SentFiles | undefined
  /** Whether files outside the requested parts may differ from those that were sent. */
  readonly mayHaveOtherChanges: boolean
  /** Whether a container has written to the volume. */
  readonly isData: boolean
  readonly isFullyTracked: boolean
  /** Whether this checkout has sent the volume's version, so that the times of its files tell whether they have changed. */
  readonly isSender: boolean
}

/** The result of comparing a writable path with the files that were sent. */
export interface ComparedParts
  extends Pick<CheckoutSource, 'Parts' | 'Followed' | 'HasFileList' | 'ListsTrackedFiles'> {
  /** Whether `Parts` has each text file that may have changed. */
  readonly hasAllTextFiles: boolean
}

/** Compares the local files with those that were sent. @throws Exit if a requested part cannot be sent */
export async function describeParts(
  { flags, signal }: DeployContext,
  project: Project,
  { source, sent, replaced, followed, kept, mayHaveOtherChanges, isData, isFullyTracked, isSender }: PartsInput,
): Promise<ComparedParts> {
  const sentDigests = new Map(sent?.Files.filter(([name]) => !isDesktopFile(name)))
  const path = resolveSource(source, project.directory)
  const tree: Tree = { ...source, path, excludes: exclusionsOf(source), excludesFile: isBackupKeyFile }
  const trackedFiles = trackedFilesOf(source)
  let listsTrackedFiles = false
  const list = async (name: string): Promise<Map<string, string> | null> => {
    if (isOmitted(source, name)) return new Map()
    const all = await listFiles(name === '' ? tree : { ...tree, only: [name] }, signal)
    // Of too many files, as with node_modules, those that git tracks or that were sent are compared.
    if (all || !trackedFiles.some((file) => isBelow(file, name))) return all
    const only = [...trackedFiles, ...sentDigests.keys()].filter((file) => isBelow(file, name))
    const some = await listFiles({ ...tree, only }, signal)
    listsTrackedFiles ||= some !== null
    return some
  }
  const fail = (error: unknown): never => {
    throw readError(error, { ...source, path })
  }
  const listRequested = (name: string): Promise<Map<string, string> | null> => list(name).catch(fail)
  const parts = new Map<string, CheckoutPart>()
  const add = (
    Name: string,
    Reason: CheckoutPart['Reason'],
    Digest: string,
    SizeBytes = sizeOfDigest(Digest),
  ): void => {
    const SentDigest = sentDigests.get(Name) ?? ''
    const IsRemoved = Reason !== 'replace' && Digest === '' && (!typeAt(path, Name) || isOmitted(source, Name))
    if (!parts.has(Name) && (Reason === 'replace' || Digest !== SentDigest))
      parts.set(Name, { Name, Reason, Digest, SentDigest, IsRemoved, SizeBytes })
  }
  const compare = (files: Map<string, string>, part: string, reason: CheckoutPart['Reason']): void => {
    for (const name of [...files.keys(), ...sentDigests.keys()])
      if (isBelow(name, part)) add(name, reason, files.get(name) ?? '')
  }

  for (const name of replaced) {
    const type = flags.data === 'empty' ? 'directory' : !isOmitted(source, name) && typeAt(path, name)
    if (!type) throw new Exit(1, `--replace ${shownPart({ source, name })}: ${MISSING_PART}`)
    if (type === 'file') add(name, 'replace', (await listRequested(name))?.get(name) ?? '')
    else if (flags.data === 'empty') add(name, 'replace', '')
    else add(name, 'replace', '', (await summarizeTree({ ...tree, only: [name] }).catch(fail)).diskBytes)
  }
  const Followed: CheckoutFollowed[] = []
  for (const Name of followed) {
    const Path = shownPart({ source, name: Name })
    const type = isOmitted(source, Name) ? null : typeAt(path, Name)
    const files = type ? await listRequested(Name) : new Map<string, string>()
    if (!files)
      throw new Exit(
        1,
        `${Path} is too large to follow the checkout, with more than ${LISTED_FILES_MAX} files or 100MB: follow less of it, or mount it with :ro`,
      )
    compare(files, Name, 'follow')
    const own = totalsOf([...files])
    const before = totalsOf([...sentDigests].filter(([name]) => isBelow(name, Name)))
    Followed.push({
      Name,
      Path,
      Exists: type !== null,
      FileName: type === 'file' ? Name || source.fileName! : '',
      SizeBytes: own.bytes,
      FileCount: own.count,
      SentBytes: before.bytes,
      SentCount: before.count,
    })
  }
  const requested = parts.size
  // Without a complete list, each unlisted file counts as changed, and the leader compares it with the volume's.
  const all = (sent?.IsComplete || isData) && mayHaveOtherChanges ? await list('').catch(() => null) : null
  if (all) compare(all, '', 'changed')
  // The time of a large file differs in each clone. In the checkout that has sent it, an untracked one may be a database, and is not read.
  for (const part of isData && (isFullyTracked || listsTrackedFiles || !isSender)
    ? [...parts.values()].slice(requested)
    : []) {
    const { Name, Digest, SentDigest } = part
    if (hasSameBytes(Digest, SentDigest) || hasOtherBytes(Digest, SentDigest)) continue
    const file = Buffer.from(source.fileName ? path : join(path, Name))
    const entry = { name: Name, path: file, stats: lstatSync(file), target: '', type: 'file' } as const
    parts.set(Name, { ...part, Digest: await contentDigest(entry, signal).catch(fail) })
  }
  const others = [...parts.values()]
    .slice(requested)
    .filter(({ Name }) => ![...replaced, ...kept].some((part) => isBelow(Name, part)))
  const isListed = ({ SentDigest }: CheckoutPart): boolean =>
    SentDigest !== '' || listsTrackedFiles || (isFullyTracked && Boolean(sent?.IsComplete))
  const added = others.filter((part) => !isListed(part))
  // Text files come first, so that the limit does not hide one behind caches or uploads.
  const texts = new Set(added.filter(({ Name }) => isTextFile(source.fileName ? path : join(path, Name))))
  const limited = [...new Set([...texts, ...added])].slice(0, CHANGES_MAX)
  return {
    Parts: [...[...parts.values()].slice(0, requested), ...others.filter(isListed), ...limited],
    Followed,
    HasFileList: Boolean(sent?.IsComplete) && !listsTrackedFiles && (all !== null || !mayHaveOtherChanges),
    ...(listsTrackedFiles && all !== null && isData ? { ListsTrackedFiles: true } : {}),
    hasAllTextFiles: !mayHaveOtherChanges || (all !== null && texts.size <= CHANGES_MAX),
  }
}

/** Returns the files of a directory that git tracks and has checked out. */
export const trackedFilesOf = ({ fileName, tracked }: DataSource): string[] =>
  (fileName ? [] : (tracked ?? [])).flatMap(({ name, kind, isCheckedOut }) =>
    isCheckedOut && kind !== 'submodule' ? name : [],
  )

/** Whether a file of a writable path counts as missing, although it exists. */
export const isOmitted = ({ fileName, tracked, omitted }: DataSource, name: string): boolean =>
  fileName ? Boolean(tracked?.some(({ isCheckedOut }) => !isCheckedOut)) : Boolean(omitted?.has(name))

/** Whether a relative path is in a part, which is "" for the whole source. */
export const isBelow = (name: string, part: string): boolean => part === '' || isWithin(name, part)

/** Whether a path is a small regular file without a zero byte, or with the byte order mark of UTF-16. */
export function isTextFile(path: string): boolean {
  try {
    const stats = lstatSync(path)
    if (!stats.isFile() || stats.size > SMALL_SOURCE_BYTES) return false
    const bytes = readFileSync(path)
    return !bytes.includes(0) || ['fffe', 'feff'].includes(bytes.toString('hex', 0, 2))
  } catch {
    // A file that is missing or unreadable cannot be sent.
    return false
  }
}

/** The size of listed files, and their number without empty ones and placeholders. */
const totalsOf = (files: readonly (readonly [string, string])[]): Record<'bytes' | 'count', number> => ({
  bytes: files.reduce((sum, [, digest]) => sum + sizeOfDigest(digest), 0),
  count: files.filter(([name, digest]) => sizeOfDigest(digest) > 0 && !isPlaceholder(name)).length,
})

/** The type of a path below a directory; null if it is missing, or a parent is no directory. A link counts as a file. */
export function typeAt(root: string, name: string): 'directory' | 'file' | null {
  const statsOf = (part: string) => lstatSync(join(root, part), { throwIfNoEntry: false })
  if (name !== '' && !['', ...parentsOf(name)].every((parent) => statsOf(parent)?.isDirectory())) return null
  const stats = statsOf(name)
  return stats ? (stats.isDirectory() ? 'directory' : 'file') : null
}
