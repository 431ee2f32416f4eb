// Finds the files that a deploy leaves out of mounted directories and build contexts (docs/reference/env.md, "Local .env files").
import { existsSync } from 'node:fs'
import { basename, join, relative, resolve } from 'node:path'
import { ignoreMatcher } from '../../common/path-patterns.js'
import { isWithin } from '../../common/rules/mount-paths.js'
import { OVERRIDE_FILES, type Project } from '../../compose/index.js'
import type { Context } from '../compose/context.js'
import { contextRoot } from './build-inputs.js'
import type { Classification, FilesSource } from './classify-mounts.js'
import type { DataSource } from './contract.js'
import { ignoredEnvFiles, isInRepository, isTrackedFile, trackedPaths } from './git.js'

/**
 * Returns a test for the ignored .env* files that a deploy leaves out: with stored variables, all that no line `!NAME` of these
 * patterns names. An exception for a whole directory does not name its files.
 */
export function envFileOmission(context: Context, patterns: readonly string[]): (name: string) => boolean {
  if (!context.hasStoredVariables) return () => false
  const exceptions = patterns.filter(
    (pattern) => pattern.startsWith('!') && basename(pattern.slice(1)).startsWith('.env'),
  )
  return ignoreMatcher(['**', ...exceptions])
}

/** Returns the relative paths of the untracked Compose files in a directory that the deploy does not read. */
export function leftOutComposeFiles(context: Context, directory: string): string[] {
  const { files, directory: top } = context.projectFiles()
  // With -f or COMPOSE_FILE, an override file is not read either.
  const overrides = isInRepository(top) ? OVERRIDE_FILES.map((name) => join(top, name)) : []
  const unread = overrides.filter((path) => !files.includes(path) && existsSync(path))
  return [...new Set([...context.leftOutFiles, ...unread])]
    .filter((path) => isWithin(path, directory) && !isTrackedFile(path))
    .map((path) => relative(directory, path))
}

/** Adds to each mounted path what git says about it. `declared` is the project before its mounts were classified. */
export function withOmittedFiles(
  classified: Classification,
  { context, declared, realPath }: { context: Context; declared: Project; realPath: (path: string) => string },
): Classification {
  const mounts = Object.values(declared.services).flatMap(({ volumes = [] }) => volumes)
  const mounted = new Set(mounts.flatMap(({ type, source }) => (type === 'bind' ? resolve(source!) : [])))
  const describe = <T extends DataSource | FilesSource>(source: T): T => {
    const path = realPath(source.path)
    const tracked = trackedPaths(path)
    if (source.fileName) return { ...source, tracked }
    // A file that a service mounts by its own name is meant to be sent.
    const envFiles = ignoredEnvFiles(path, tracked).filter((name) => !mounted.has(join(source.path, name)))
    const isOmitted = envFileOmission(context, envFiles.length > 0 ? contextRoot(declared.directory).exclude : [])
    const omitted = new Set([
      ...leftOutComposeFiles(context, source.path),
      ...envFiles.filter((name) => isOmitted(relative(declared.directory, join(source.path, name)))),
      ...(tracked ?? []).flatMap(({ name, kind, isCheckedOut }) => (kind === 'lfs' && !isCheckedOut ? name : [])),
    ])
    const placeholders =
      'volumeKey' in source
        ? (source.placeholderFiles ?? []).filter((name) => omitted.has(name))
        : envMountPoints(classified.project, source).filter(
            (name) => omitted.has(name) || !existsSync(join(path, name)),
          )
    const mountPoints = [...(source.mountPoints ?? []), ...placeholders.map((name) => ({ name, isFile: true }))]
    return { ...source, tracked, envFiles, omitted, mountPoints }
  }
  return { ...classified, sources: classified.sources.map(describe), files: classified.files.map(describe) }
}

/** Returns the .env* files of a read-only directory on which secrets are mounted. The runtime cannot create those there. */
function envMountPoints({ services }: Project, { repository }: FilesSource): string[] {
  const names = Object.values(services).flatMap(({ volumes = [], secrets = [] }) =>
    volumes
      .filter(({ source }) => source === repository)
      .flatMap((mount) =>
        secrets.flatMap(({ target = '' }) => (isWithin(target, mount.target!) ? relative(mount.target!, target) : [])),
      ),
  )
  return [...new Set(names)].filter((name) => basename(name).startsWith('.env'))
}
