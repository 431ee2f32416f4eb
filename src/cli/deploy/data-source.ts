// Describes a writable path for the leader's plan.

import { lstatSync } from 'node:fs'
import { join, relative } from 'node:path'
import type { CheckoutSource } from '../../common/api/project-plan.js'
import { isDesktopFile } from '../../common/rules/desktop-files.js'
import { nameInCopy } from '../../common/rules/sealed-copy.js'
import { SMALL_SOURCE_BYTES, summarizeTree } from '../../common/rules/volume-source.js'
import type { Project } from '../../compose/index.js'
import { isBackupKeyFile, reportBackupKeyFile } from '../backup-key-files.js'
import { Exit } from '../command.js'
import { type CheckoutOrigin, checkoutOrigin } from './checkout-origin.js'
import type { DataSource, DeployContext } from './contract.js'
import { newVersionId, sourceStatus } from './data-volumes.js'
import { NOT_TRACKED, type TrackedDirectory } from './git.js'
import { exclusionsOf, type LocalSource, resolveSource, scanSource, trackedSource, Unreadable } from './local-source.js'
import { comparedPermissions, sentForm } from './sent-form.js'
import { describeParts, type PartRequests } from './source-parts.js'

/** A scanned local path. */
export interface LocalData extends LocalSource, CheckoutOrigin {
  readonly fingerprint: string
  /** The path with its files of the Finder and of Windows, if it has any. */
  readonly whole?: LocalData
  /** Whether a path below the source exists. */
  has(path: string): boolean
}

/** A writable path, and its description for the leader. */
export interface ScannedSource {
  readonly source: DataSource
  /** Null if the path cannot be read. */
  readonly local: LocalData | null
  readonly json: CheckoutSource
  /** Whether its volume has neither data nor a service yet. */
  readonly isNew: boolean
  readonly git: TrackedDirectory
  /** Whether `json.Parts` has each text file that may have changed. */
  readonly hasAllTextFiles: boolean
}

/** Scans a path. A large one is read only if nothing else tells whether it has changed. */
export async function describeSource(
  deploy: DeployContext,
  project: Project,
  {
    source,
    replaces,
    isMounted,
    ...requests
  }: { readonly source: DataSource; readonly replaces: boolean; readonly isMounted: boolean } & PartRequests,
): Promise<ScannedSource> {
  const Volume = project.volumes[source.volumeKey]!.name!
  let error = ''
  const isEmptied = replaces && deploy.flags.data === 'empty'
  const scan = async (): Promise<LocalData | null> => (source.path === '' ? null : scanLocal(deploy, project, source))
  const scanned = await scan().catch((caught: unknown) => {
    // The plan decides whether the path is needed.
    if (isEmptied && caught instanceof Exit) return null
    if (replaces || !(caught instanceof Exit)) throw caught
    const { data, allowMissing } = deploy.flags
    if (!(caught instanceof Unreadable)) error = caught.message
    // With --allow-missing, a path that counts as empty could replace the cluster's files.
    else if (data !== 'empty' || allowMissing?.length)
      error = `${caught.message}. A new volume can start without it: use --data empty`
    return null
  })
  if (replaces && !isEmptied && !scanned?.exists)
    throw new Exit(
      1,
      `--replace ${source.displayPath}: the path does not exist: create it, or leave out the flag. To start it empty, add --data empty`,
    )
  // The plan also explains why the home cannot be asked.
  const { copyOf } = deploy.flags
  const compared = copyOf ? nameInCopy(Volume, { source: project.name, stack: copyOf }) : Volume
  const hasRequests = requests.replaced.length + requests.followed.length > 0
  const status = scanned || hasRequests ? await sourceStatus(deploy, compared, true).catch(() => null) : null
  const contents = status?.Contents
  const version = contents?.Version ?? null
  const local = scanned && (await sentForm(scanned, version))
  const isNew = status !== null && !isMounted && contents?.State !== 'data'
  // Docker Desktop lets a service write to a directory that it has created. So that is sent, for the sake of its owner.
  const isCreated = isNew && version === null && Boolean(local?.ownersKey)
  const sent = contents?.State === 'unchanged' ? contents.Version : null
  const needsDigest =
    local &&
    (local.sizeBytes <= SMALL_SOURCE_BYTES ||
      (local.sizeBytes === sent?.SizeBytes && local.fingerprint !== sent.LocalFingerprint))
  const isData = contents?.State === 'data'
  const git = scanned ? trackedSource(source, project.directory) : NOT_TRACKED
  const { hasAllTextFiles, ...parts } =
    source.path === '' || !(scanned || hasRequests)
      ? { Parts: [], Followed: [], HasFileList: false, hasAllTextFiles: true }
      : await describeParts(deploy, project, {
          ...requests,
          source,
          sent: contents?.Sent,
          isData,
          isFullyTracked: git.isFullyTracked,
          isSender: [local?.origin, local?.formerOrigin].includes(version?.Origin),
          kept: isData ? requests.kept : [],
          mayHaveOtherChanges:
            !replaces && contents?.State !== 'empty' && local?.fingerprint !== version?.LocalFingerprint,
        })
  const json: CheckoutSource = {
    Path: source.displayPath,
    RelativePath: relative(project.directory, source.path),
    Volume,
    NewVersion: newVersionId(),
    Error: error,
    Exists: local ? local.exists || isCreated : error !== '' || exists(source.path),
    FileName: source.fileName ?? '',
    SizeBytes: local?.sizeBytes ?? 0,
    DiskBytes: local?.diskBytes ?? 0,
    FileCount: local?.contentFileCount ?? 0,
    // If a file changes or cannot be read, the upload says so.
    Digest: needsDigest ? await local.digest().catch(() => '') : '',
    Permissions: local ? comparedPermissions(local, version?.Permissions ?? '', isMounted) : '',
    Fingerprint: local?.fingerprint ?? '',
    Origin: (local?.formerOrigin === version?.Origin ? local?.formerOrigin : local?.origin) ?? '',
    MissingFile: (local?.exists && contents?.Paths.find((path) => !local.has(path) && !isDesktopFile(path))) || '',
    Replaces: replaces,
    IsSent: false,
    ...parts,
  }
  return { source, local: scanned, json, isNew, git, hasAllTextFiles }
}

/** Scans a local path, and reads none of its files. */
export async function scanLocal(
  deploy: DeployContext,
  project: Project,
  source: DataSource,
  withDesktopFiles = false,
): Promise<LocalData> {
  const path = resolveSource(source, project.directory)
  // A file that only the cluster has is scanned as a missing directory.
  const fileName = exists(path) ? source.fileName : null
  const scanned = await scanSource(
    { ...source, fileName },
    { projectDirectory: project.directory, signal: deploy.signal, withDesktopFiles },
  )
  for (const file of scanned.backupKeyFiles) reportBackupKeyFile(file, 'directory', deploy.context.warn)
  const excludes = exclusionsOf(source, withDesktopFiles)
  return {
    ...scanned,
    // Missing mount points are left out, since a new mount is no local change.
    // If the tree changes right now, a copy fails with the path.
    fingerprint:
      (await summarizeTree({ path, fileName, excludes, excludesFile: isBackupKeyFile }).catch(() => null))
        ?.fingerprint ?? 'changing',
    ...checkoutOrigin(project.directory),
    ...(scanned.hasDesktopFiles && { whole: await scanLocal(deploy, project, source, true) }),
    has: (name) =>
      source.fileName === null ? exists(join(path, name)) && !source.omitted?.has(name) : name === source.fileName,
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
