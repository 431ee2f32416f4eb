// Translates `shoal protect --follow`, `--import` and `--exclude` into the lists of x-shoal, and into overrides of external volumes.
import { resolve } from 'node:path'
import { BACKUP_EXCLUDE, isExcluded } from '../../common/rules/backup-exclusions.js'
import { isWithin } from '../../common/rules/mount-paths.js'
import type { Project } from '../../compose/index.js'
import { importableSource } from '../deploy/backup-coverage.js'
import { checkFlag } from '../deploy/check-flag.js'
import { type Classification, HOME_LABEL } from '../deploy/classify-mounts.js'
import { isProjectData } from '../deploy/data-group.js'
import { SHOAL_FILE } from '../deploy/load.js'
import { resolveSource } from '../deploy/local-source.js'
import {
  EXTENSION,
  FOLLOW_PATHS,
  IMPORT_PATHS,
  importedPaths,
  importObstacle,
  KEEP_PATHS,
  listedPaths,
  type PathListKey,
} from '../deploy/path-settings.js'
import { findPart, MISSING_PART, shownPart, typeAt } from '../deploy/source-parts.js'
import type { ProtectFlags } from './changes.js'
import type { LabelEdit } from './shoal-file.js'

/** The edits of the file, the lines of the summary, and the project's keys after the edits. */
export interface PathChanges {
  readonly edits: readonly LabelEdit[]
  readonly lines: readonly string[]
  readonly warnings: readonly string[]
  readonly extensions: Project['extensions']
  /** The keys of the external volumes that become the project's own. */
  readonly importedVolumes: readonly string[]
}

/**
 * Returns the changes that `--follow`, `--keep`, `--import` and `--exclude` ask for. Each flag adds a path, and `none` removes all earlier
 * ones. @throws Exit for a path that the project does not mount
 */
export function pathChanges(
  classified: Classification,
  flags: Pick<ProtectFlags, 'follow' | 'keep' | 'import' | 'exclude'>,
): PathChanges {
  const { project } = classified
  const edits: LabelEdit[] = []
  const change = (
    key: PathListKey,
    flag: string,
    values: readonly string[],
    parse: (given: string, all: string[]) => string,
  ) => {
    const listed = key === IMPORT_PATHS ? importedPaths(project) : listedPaths(project, key)
    const kept = values.includes('none') ? [] : listed
    const all = [...kept]
    for (const given of values.filter((value) => value !== 'none')) {
      const path = checkFlag(flag, given, () => parse(given, all))
      if (!all.includes(path)) all.push(path)
    }
    if (kept.length < listed.length) edits.push({ path: [EXTENSION], label: key, value: null })
    if (all.length > kept.length) edits.push({ path: [EXTENSION], label: key, value: all.slice(kept.length) })
    return all
  }
  const followed = change(FOLLOW_PATHS, '--follow', flags.follow ?? [], (given) => writablePath(classified, given))
  const keptPaths = change(KEEP_PATHS, '--keep', flags.keep ?? [], (given) => writablePath(classified, given))
  const keyOf = (given: string): string | undefined => (given === 'none' ? undefined : volumeKey(classified, given))
  const paths = (flags.import ?? []).filter((given) => keyOf(given) === undefined)
  const imported = change(IMPORT_PATHS, '--import', paths, (given, all) => importedPath(classified, given, all))
  const importedVolumes = [...new Set(flags.import?.flatMap((given) => keyOf(given) ?? []))].filter(
    (key) => project.volumes[key]!.external,
  )
  for (const key of importedVolumes)
    edits.push(
      { path: ['volumes', key], label: 'external', value: 'false' },
      { path: ['volumes', key], label: 'name', value: project.volumes[key]!.name! },
    )
  const included = [...imported, ...importedVolumes.map((key) => project.volumes[key]!.name!)]
  const excluded = change(BACKUP_EXCLUDE, '--exclude', flags.exclude ?? [], (given) =>
    excludedSource(classified, given, included),
  )
  const settings = {
    ...(project.extensions[EXTENSION] as object),
    [FOLLOW_PATHS]: followed,
    [IMPORT_PATHS]: imported,
    [BACKUP_EXCLUDE]: excluded,
  }
  return {
    edits,
    lines: [
      ...followed.map(
        (path) => `Follow:   ${path} is sent when it has changed here, even if a container has changed it`,
      ),
      ...keptPaths.map(
        (path) => `Keep:     ${path} is not sent once a container has written to its volume, except for followed paths`,
      ),
      ...imported.map((path) => `Import:   ${path} is a volume, which starts as a copy of the host's path`),
      ...importedVolumes.map((key) => `Import:   volume ${key} is no longer external, and joins the project's data`),
      ...excluded
        .filter((source) => !isExcluded(source, included))
        .map((source) => `Exclude:  ${source} is in no backup of the project`),
    ],
    warnings: [
      ...followed.flatMap((path) => {
        const part = findPart(classified.sources, path, [project.directory])
        const isMissing = part?.name && !typeAt(resolveSource(part.source, project.directory), part.name)
        return isMissing ? `${path} is followed, but ${MISSING_PART}` : []
      }),
      ...imported
        .filter((path) => isOnlyRead(classified, path))
        .map(
          (path) =>
            `no service writes to ${path}, and the host's later changes do not reach its copy: if the host updates it, as with certificates or logs, remove it from ${IMPORT_PATHS} in ${SHOAL_FILE} before you deploy`,
        ),
    ],
    extensions: { ...project.extensions, [EXTENSION]: settings },
    importedVolumes,
  }
}

/** Whether services mount a path of the host, and all only read it. A path that is imported already is no such path. */
function isOnlyRead({ mounts }: Classification, path: string): boolean {
  const users = mounts.filter(({ kind, shownSource }) => kind === 'host' && isWithin(shownSource, path))
  return users.length > 0 && users.every(({ mount }) => mount.read_only)
}

/** Finds a mounted volume by its key or its name. One with a plugin or driver options has no home, and is not found. */
const volumeKey = ({ project, mounts }: Classification, given: string): string | undefined =>
  mounts.find(({ kind, mount }) => {
    const volume = kind === 'volume' ? project.volumes[mount.source!] : undefined
    const hasHome = volume && (isProjectData(volume) || (volume.external && mount.volume?.labels?.[HOME_LABEL]))
    return hasHome && [mount.source, volume.name].includes(given)
  })?.mount.source

function writablePath({ project, sources }: Classification, given: string): string {
  const part = findPart(sources, given, [resolve(), project.directory])
  if (part?.name && part.source.fileName) throw new Error(`${part.source.displayPath} is a file`)
  if (part) return shownPart(part)
  const choices = sources.map(({ displayPath }) => displayPath).join(', ')
  throw new Error(choices ? `name one of ${choices}, or a file in one` : 'the project has no writable local path')
}

function importedPath({ mounts, imports }: Classification, given: string, others: readonly string[]): string {
  if (!given.startsWith('/')) throw new Error('give an absolute path of a node, or an external volume that exists')
  const obstacle = importObstacle(given, others)
  if (obstacle) throw new Error(obstacle)
  const path = resolve(given)
  const mounted = [...new Set([...imports, ...mounts.flatMap((m) => (m.kind === 'host' ? m.shownSource : []))])]
  if (mounted.some((other) => isWithin(other, path))) return path
  throw new Error(mounted.length > 0 ? `name one of ${mounted.join(', ')}` : 'the project mounts no path of one host')
}

/** Returns the entry for a value of `--exclude`. `included` has the paths and volumes that are imported. */
function excludedSource({ project, mounts }: Classification, given: string, included: readonly string[]): string {
  const entry = given.startsWith('/') ? resolve(given) : (project.volumes[given]?.name ?? given)
  if (isExcluded(entry, included)) throw new Error("it is imported, and backups have all of the project's data")
  const sources = [...new Set(mounts.flatMap((mount) => importableSource(project, mount) ?? []))]
  if (sources.some((source) => isExcluded(source, [entry]))) return entry
  throw new Error(
    sources.length > 0
      ? `name one of ${sources.join(', ')}`
      : 'the project mounts no path of one host and no external volume',
  )
}
