// Compares the files of a build's contexts with what git tracks (docs/reference/project-record.md, "What git has not checked out").
import { hash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import type { InputJson, ProjectRecordJson } from '../../common/api/project.js'
import { ignoreMatcher } from '../../common/path-patterns.js'
import { isWithin } from '../../common/rules/mount-paths.js'
import { parentsOf } from '../../common/rules/source-files.js'
import { shellWord } from '../../common/shell-word.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import { nameList } from '../polling.js'
import { type Build, copiedPaths, localContexts } from './build-inputs.js'
import { checkoutOrigin } from './checkout-origin.js'
import { ignoredEnvFiles, type TrackedPath, trackedPaths } from './git.js'
import { pathsOfCommit } from './git-history.js'
import { realPath } from './local-source.js'
import { namesPath } from './named-paths.js'
import { envFileOmission, leftOutComposeFiles } from './omitted-files.js'

/** The characters that a record has for each path of a list, and how many paths it lists. */
const PATH_DIGEST_LENGTH = 6
const PATHS_MAX = 2000
const ALL_PATHS = '*'

/** The commands that check out each kind of path. */
const REMEDIES = {
  lfs: 'git lfs pull',
  submodule: 'git submodule update --init --recursive',
  file: 'git sparse-checkout disable',
}

/** The files of a build that differ between checkouts. Names are relative to the project's directory. */
export interface BuildFiles {
  /** The absolute paths of the files that the build does not get. */
  readonly omitted: readonly string[]
  /** The ignored .env* files that its Dockerfile may copy. */
  readonly envFiles: readonly { readonly name: string; readonly isSent: boolean }[]
  /** The submodules and LFS files that its Dockerfile may copy, and the paths outside a sparse checkout. */
  readonly paths: readonly TrackedPath[]
}

/** Asks git about the local contexts of a build. */
export function inspectBuildFiles(context: Context, directory: string, build: Build): BuildFiles {
  const all = localContexts(build).map(({ path: root, exclude }): BuildFiles => {
    const tracked = trackedPaths(realPath(root))
    const leftOut = leftOutComposeFiles(context, root)
    if (!tracked) return { omitted: leftOut.map((name) => join(root, name)), envFiles: [], paths: [] }
    const isExcluded = ignoreMatcher(exclude)
    const isCopied = copiedPaths(build, root)
    const isOmitted = envFileOmission(context, exclude)
    const shown = (name: string): string => relative(directory, join(root, name)) || '.'
    const envFiles = ignoredEnvFiles(realPath(root), tracked).filter((name) => !isExcluded(name))
    const paths = tracked
      .filter(
        ({ name, kind, isCheckedOut }) => (kind !== 'file' || !isCheckedOut) && !isExcluded(name) && isCopied(name),
      )
      .map((path) => ({ ...path, name: shown(path.kind === 'file' ? outermostMissing(root, path.name) : path.name) }))
    return {
      omitted: [...leftOut, ...envFiles.filter(isOmitted)].map((name) => join(root, name)),
      envFiles: envFiles.filter(isCopied).map((name) => ({ name: shown(name), isSent: !isOmitted(name) })),
      paths,
    }
  })
  return {
    omitted: all.flatMap(({ omitted }) => omitted),
    envFiles: all.flatMap(({ envFiles }) => envFiles),
    paths: [...new Map(all.flatMap(({ paths }) => paths).map((path) => [path.name, path])).values()],
  }
}

const outermostMissing = (root: string, name: string): string =>
  parentsOf(name).find((parent) => !existsSync(join(root, parent))) ?? name

/** Describes the paths of a build for the project's record. */
export const recordedPaths = ({ paths }: BuildFiles): Pick<InputJson, 'PresentPaths' | 'MissingPaths'> => ({
  PresentPaths: pathList(paths.filter(({ isCheckedOut }) => isCheckedOut)),
  MissingPaths: pathList(paths.filter(({ isCheckedOut }) => !isCheckedOut)),
})

const pathDigest = (name: string): string => hash('sha256', name, 'base64url').slice(0, PATH_DIGEST_LENGTH)

const pathList = (paths: readonly TrackedPath[]): string =>
  paths.length > PATHS_MAX ? ALL_PATHS : paths.map(({ name }) => pathDigest(name)).join('')

function listedPaths(list: string): (name: string) => boolean {
  const digests = new Set(list.match(new RegExp(`.{${PATH_DIGEST_LENGTH}}`, 'g')))
  return (name) => list === ALL_PATHS || digests.has(pathDigest(name))
}

/** The build of a service that a deploy is about to run. */
interface NextBuild {
  readonly service: string
  readonly files: BuildFiles
  /** The record of the stack, unless that is a sealed copy. */
  readonly record: ProjectRecordJson | null
  readonly allowMissing: readonly string[] | undefined
}

/** Warns of the paths that git has not checked out for a build. @throws Exit if the last build had one of them */
export function checkBuildFiles(context: Context, build: NextBuild): void {
  const { service, files, allowMissing } = build
  const { directory } = context.projectFiles()
  const isAllowed = (name: string): boolean =>
    ['.', ...parentsOf(name), name].some((path) => namesPath(context, allowMissing, join(directory, path)))
  const missing = files.paths.filter(({ name, isCheckedOut }) => !isCheckedOut && !isAllowed(name))
  if (missing.length === 0) return
  const lost = missing.filter(lastBuildPaths(directory, build))
  if (lost.length > 0)
    throw new Exit(
      1,
      `the last build of ${service} had ${notCheckedOutText(lost)}, or build without that: shoal deploy --allow-missing ${shellWord(commonPath(lost))}`,
    )
  context.warn(`the build of ${service} lacks ${notCheckedOutText(missing)}`)
}

/** Names paths that git has not checked out, and the commands that do so. */
export function notCheckedOutText(paths: readonly TrackedPath[]): string {
  const commands = [...new Set(paths.map(({ kind }) => `"${REMEDIES[kind]}"`))]
  return `${nameList(paths.map(({ name }) => name))}, which git has not checked out here: run ${commands.join(' and ')}`
}

/** Returns a test for the paths that the last build of a service had. */
function lastBuildPaths(directory: string, { service, record }: NextBuild): (path: TrackedPath) => boolean {
  if (!record?.Manifest.Images.some(({ Service }) => Service === service)) return () => false
  const input = record.Checkout?.Inputs.find(({ Name }) => Name === service)
  // A record of 0.9.0 does not list the paths. The checkout that has made it has probably lacked them before.
  if (!input && (record.Checkout?.Origin ?? checkoutOrigin(directory).origin) === checkoutOrigin(directory).origin)
    return () => false
  const wasMissing = listedPaths(input?.MissingPaths ?? '')
  const wasPresent = listedPaths(input?.PresentPaths ?? '')
  const committed = pathsOfCommit(directory, record.Manifest.GitCommit)
  const known = committed && new Set(committed.flatMap((name) => [...parentsOf(name), name]))
  return ({ name, kind }) => {
    if ([...parentsOf(name), name].some(wasMissing)) return false
    if (wasPresent(name)) return true
    return known && !isWithin(name, '..') && name !== '.' ? known.has(name) : kind === 'file' || !input
  }
}

/** Returns the only path, or the innermost directory that has all. */
function commonPath(paths: readonly TrackedPath[]): string {
  let common = paths[0]!.name
  while (common !== '.' && !paths.every(({ name }) => isWithin(name, common))) common = dirname(common)
  return common
}
