// Tells the leader whether the files that a checkout lacks were deleted (docs/reference/project-record.md, "Missing files").
import type { CheckoutJson } from '../../common/api/project-plan.js'
import { isPlaceholder, type ProjectFilesJson } from '../../common/rules/project-files.js'
import { hasOtherBytes, listFiles, parentsOf } from '../../common/rules/source-files.js'
import { isBackupKeyFile } from '../backup-key-files.js'
import { stackPath } from '../stack/history.js'
import { checkoutOrigin } from './checkout-origin.js'
import { FILES_ROOT } from './classify-mounts.js'
import type { DataSource, DeployContext, OmittedFiles } from './contract.js'
import type { ScannedSource } from './data-source.js'
import type { Definition } from './definition.js'
import type { TrackedDirectory } from './git.js'
import { exclusionsOf, resolveSource, trackedSource } from './local-source.js'
import type { ScannedMounts } from './mounts.js'
import type { ScannedFiles } from './project-files.js'
import { isBelow } from './source-parts.js'

/** A mounted path, compared with what was sent of it. */
interface ComparedDirectory extends TrackedDirectory {
  readonly path: string
  /** Whether git has not checked out a file that was sent. */
  readonly isIncomplete: boolean
  /** As in `CheckoutJson.ChangedPaths`. */
  readonly changedPaths: readonly string[]
}

type Deletions = Pick<
  CheckoutJson,
  'Origin' | 'FullyTrackedPaths' | 'ChangedPaths' | 'CompletePaths' | 'IncompletePaths'
>

/** Returns the fields of the checkout that are about deleted files. */
export async function describeDeletions(
  deploy: DeployContext,
  definition: Definition,
  { files, sources }: ScannedMounts,
): Promise<Deletions> {
  const { directory } = definition.project
  const all = sources.map(compareWritable)
  for (const scanned of files) all.push(await compareReadOnly(deploy, definition, scanned))
  const paths = (has: (compared: ComparedDirectory) => boolean): string[] => all.filter(has).map(({ path }) => path)
  return {
    Origin: checkoutOrigin(directory).origin,
    FullyTrackedPaths: paths(({ isFullyTracked }) => isFullyTracked),
    ChangedPaths: all.flatMap(({ changedPaths }) => changedPaths),
    CompletePaths: paths(({ isFullyTracked, notCheckedOut }) => isFullyTracked && notCheckedOut.length === 0),
    IncompletePaths: paths(({ isIncomplete }) => isIncomplete),
  }
}

function compareWritable({ source, json, git }: ScannedSource): ComparedDirectory {
  const { Path, Parts, Followed, MissingFile, HasFileList, Exists } = json
  const pointed = pointedDigests(source)
  const changed = Parts.filter(
    ({ Name, Reason, Digest, SentDigest }) =>
      Reason !== 'replace' && isChange(Name, pointed.get(Name) ?? Digest, SentDigest),
  )
  const missing = Parts.flatMap(({ Name, IsRemoved }) => (IsRemoved ? Name : []))
  // Without the list of the sent files, any of them may be among those that git has not checked out.
  const isUnknown = !HasFileList && (MissingFile !== '' || !Exists || hasPointers(source))
  return {
    ...git,
    path: Path,
    isIncomplete: isUnknown || source.fileName ? git.notCheckedOut.length > 0 : lacksAny(git, missing),
    changedPaths: [{ Name: '', Path }, ...Followed]
      .filter(({ Name }) => changed.some((part) => isBelow(part.Name, Name)))
      .map((followed) => followed.Path),
  }
}

/** The files are compared only if the directory has less than half of its deployed size, or git has not checked out all of it. */
async function compareReadOnly(
  { api, signal }: DeployContext,
  { project, record }: Definition,
  { source, json }: ScannedFiles,
): Promise<ComparedDirectory> {
  const git = trackedSource(source, project.directory)
  const uncompared = { ...git, path: json.Path, isIncomplete: false, changedPaths: [] }
  const { Version, SizeBytes = 0 } = record?.Manifest.Paths.find(({ Source }) => Source === json.Repository) ?? {}
  const hasShrunk = !source.fileName && json.FileCount > 0 && 2 * json.SizeBytes < SizeBytes
  if (!Version || json.SameVersions.includes(Version) || (!hasShrunk && git.notCheckedOut.length === 0))
    return { ...uncompared, isIncomplete: Boolean(source.fileName) && git.notCheckedOut.length > 0 }
  const { Files } = await api.get<{ Files: ProjectFilesJson[] }>(`${stackPath(project.name)}/files`, {
    contents: Version,
  })
  const sent = new Map(
    Files.flatMap(({ Contents = [] }) => Contents).map(([path, digest]) => [path.slice(FILES_ROOT.length + 1), digest]),
  )
  const pointed = pointedDigests(source)
  if (source.fileName) {
    const isOther = sent.values().some((digest) => isChange(source.fileName!, pointed.get('') ?? '', digest))
    return { ...uncompared, isIncomplete: true, changedPaths: isOther ? [json.Path] : [] }
  }
  const path = resolveSource(source, project.directory)
  const own = await listFiles(
    { ...source, path, excludes: exclusionsOf(source), excludesFile: isBackupKeyFile },
    signal,
  )
  // A directory with too many files to compare has more than a clone's placeholders.
  const hasChanged = !own || [...own, ...pointed].some(([name, digest]) => isChange(name, digest, sent.get(name) ?? ''))
  const missing = [...sent.keys()].filter((name) => !own?.has(name))
  return {
    ...uncompared,
    isIncomplete: sent.size === 0 ? git.notCheckedOut.length > 0 : lacksAny(git, missing),
    changedPaths: hasChanged ? [json.Path] : [],
  }
}

/** Returns the digests of the files that have only their LFS pointer, by their names. */
const pointedDigests = ({ tracked }: OmittedFiles): Map<string, string> =>
  new Map((tracked ?? []).flatMap(({ name, pointedDigest }) => (pointedDigest ? [[name, pointedDigest]] : [])))

const hasPointers = ({ tracked }: DataSource): boolean =>
  Boolean(tracked?.some(({ kind, isCheckedOut }) => kind === 'lfs' && !isCheckedOut))

/** Whether one of these files is missing since git has not checked it out. */
function lacksAny({ notCheckedOut }: TrackedDirectory, names: readonly string[]): boolean {
  const paths = new Set(notCheckedOut)
  return names.some((name) => ['', ...parentsOf(name), name].some((path) => paths.has(path)))
}

const isChange = (name: string, digest: string, sent: string): boolean =>
  digest !== '' && !isPlaceholder(name) && hasOtherBytes(digest, sent)
