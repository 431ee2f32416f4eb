// Describes a writable path for the leader's plan.
import { createHash } from 'node:crypto'
import { lstatSync, statSync } from 'node:fs'
import { hostname } from 'node:os'
import { join, relative } from 'node:path'
import type { CheckoutSource } from '../../common/api/project-plan.js'
import { SMALL_SOURCE_BYTES, summarizeTree } from '../../common/rules/volume-source.js'
import type { Project } from '../../compose/index.js'
import { Exit } from '../command.js'
import type { DataSource, DeployContext } from './contract.js'
import { newVersionId, sourceStatus } from './data-volumes.js'
import { type LocalSource, resolveSource, scanSource } from './local-source.js'

/** A scanned local path. */
export interface LocalData extends LocalSource {
  readonly fingerprint: string
  /** Identifies the machine and the project's directory. */
  readonly origin: string
  /** Whether a path below the source exists. */
  has(path: string): boolean
}

/** A writable path, and what the leader is told about it. */
export interface ScannedSource {
  readonly source: DataSource
  /** Null if the path cannot be read. */
  readonly local: LocalData | null
  readonly json: CheckoutSource
}

/** Scans a path. A large one is read only if nothing else tells whether it has changed. */
export async function describeSource(
  deploy: DeployContext,
  project: Project,
  { source, replaces }: { readonly source: DataSource; readonly replaces: boolean },
): Promise<ScannedSource> {
  const Volume = project.volumes[source.volumeKey]!.name!
  let error = ''
  const local = await scanLocal(deploy, project, source).catch((caught: unknown) => {
    // The plan decides whether the path is needed.
    if (replaces || !(caught instanceof Exit)) throw caught
    error = caught.message
    return null
  })
  if (replaces && !local?.exists)
    throw new Exit(1, `--replace ${source.displayPath}: the path does not exist: create it, or leave out the flag`)
  // The plan also explains why the home cannot be asked.
  const contents = local?.exists ? (await sourceStatus(deploy, Volume).catch(() => null))?.Contents : null
  const sent = contents?.State === 'unchanged' ? contents.Version : null
  const needsDigest =
    local &&
    (local.sizeBytes <= SMALL_SOURCE_BYTES ||
      (local.sizeBytes === sent?.SizeBytes && local.fingerprint !== sent.LocalFingerprint))
  const json: CheckoutSource = {
    Path: source.displayPath,
    RelativePath: relative(project.directory, source.path),
    Volume,
    NewVersion: newVersionId(),
    Error: error,
    Exists: local?.exists ?? true,
    FileName: source.fileName ?? '',
    SizeBytes: local?.sizeBytes ?? 0,
    DiskBytes: local?.diskBytes ?? 0,
    FileCount: local?.contentFileCount ?? 0,
    // If a file changes or cannot be read, the upload says so.
    Digest: needsDigest ? await local.digest().catch(() => '') : '',
    Permissions: local?.permissionsDigest ?? '',
    Fingerprint: local?.fingerprint ?? '',
    Origin: local?.origin ?? '',
    MissingFile: contents?.Paths.find((path) => !local!.has(path)) ?? '',
    Replaces: replaces,
    IsSent: false,
  }
  return { source, local, json }
}

/** Scans a local path, and reads none of its files. */
export async function scanLocal({ signal }: DeployContext, project: Project, source: DataSource): Promise<LocalData> {
  const path = resolveSource(source, project.directory)
  // A file that only the cluster has is scanned as a missing directory.
  const fileName = exists(path) ? source.fileName : null
  const scanned = await scanSource({ ...source, fileName }, { projectDirectory: project.directory, signal })
  const { ino, birthtimeMs } = statSync(project.directory)
  return {
    ...scanned,
    // Missing mount points are left out, since a new mount is no local change.
    // If the tree changes right now, a copy fails with the path.
    fingerprint: (await summarizeTree({ path, fileName }).catch(() => null))?.fingerprint ?? 'changing',
    origin: createHash('sha256').update(`${hostname()} ${ino} ${birthtimeMs}`).digest('hex'),
    has: (name) => (source.fileName === null ? exists(join(path, name)) : name === source.fileName),
  }
}

function exists(path: string): boolean {
  try {
    lstatSync(path)
    return true
  } catch {
    // Also if a parent has become a file.
    return false
  }
}
