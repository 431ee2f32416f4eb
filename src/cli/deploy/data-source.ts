// Compares one writable source with its volume.

import { lstatSync } from 'node:fs'
import { basename, join } from 'node:path'
import { isDesktopFile } from '../../common/rules/desktop-files.js'
import {
  SMALL_SOURCE_BYTES,
  type SourceStatus,
  summarizeTree,
  type VersionInfo,
} from '../../common/rules/volume-source.js'
import { humanSize } from '../../common/size.js'
import type { Project } from '../../compose/index.js'
import { Exit } from '../command.js'
import { checkoutOrigin } from './checkout-origin.js'
import { projectHosts } from './compose-host.js'
import type { DataSource, DeployContext } from './contract.js'
import { type Decision, decide, type LocalFacts, versionPermissions } from './data-decision.js'
import { newVersionId, sourceStatus } from './data-volumes.js'
import { type LocalSource, resolveSource, scanSource, Unreadable } from './local-source.js'
import type { HostCopy } from './takeover-mounts.js'

/** The label of a volume to which nothing was sent. */
const NO_VERSION = '0000000000000000'

/** A scanned local path. */
export type LocalData = LocalSource & LocalFacts

/** What a deploy does with a source. */
export interface SourcePlan {
  readonly source: DataSource
  readonly volume: string
  readonly status: SourceStatus
  /** Null if the path cannot be read, and is not needed. */
  readonly local: LocalData | null
  readonly decision: Decision | { readonly action: 'takeOver'; readonly from: HostCopy }
  /** The value for the label shoal.source. */
  readonly version: string
  /** The name of the file in the volume after the deploy, or null for a directory. */
  readonly fileName: string | null
}

/** `from` is the host's path that a takeover copies in place of the local one. */
export async function planSource(
  deploy: DeployContext,
  project: Project,
  { source, replaces, from }: { readonly source: DataSource; readonly replaces: boolean; readonly from?: HostCopy },
): Promise<SourcePlan> {
  const volume = project.volumes[source.volumeKey]!.name!
  const status = await sourceStatus(deploy, volume)
  const { Contents: contents } = status
  const local = await scanLocal(deploy, project, source).catch((error: unknown) => {
    // A database's directory often belongs to the container's user.
    if (!replaces && (from || contents?.State === 'data')) return null
    if (replaces || !(error instanceof Unreadable)) throw error
    if (deploy.flags.data === 'empty') return null
    throw new Exit(1, `${error.message}. To deploy without its contents, use --data empty`)
  })
  if (replaces && !local?.exists)
    throw new Exit(1, `--replace ${source.displayPath}: the path does not exist: create it, or leave out the flag`)
  const plan = { source, volume, status, local, version: newVersionId(), fileName: source.fileName }
  if (from && !replaces) return { ...plan, decision: { action: 'takeOver', from }, fileName: from.fileName }
  const isMounted = (await projectHosts(deploy, project.name)).isDeployed && status.WantedVersion !== ''
  const decision: Decision = local
    ? await decide(local, contents, { data: deploy.flags.data, replaces, isMounted })
    : unreadableDecision(source, status)
  const isNew = decision.action !== 'keep' || (!isMounted && (contents?.State ?? 'empty') !== 'data')
  if (isNew) for (const warning of (await local?.accessWarnings()) ?? []) deploy.progress.warn(warning)
  if (decision.action !== 'keep') return { ...plan, decision }
  // Another label would restart the tasks.
  const wanted = decision.reason === 'unchanged' ? '' : status.WantedVersion
  const version = wanted || contents?.Version?.ID || NO_VERSION
  return { ...plan, decision, version, fileName: storedFileName(source, status) }
}

/** A new volume starts empty, with the owner and mode of the path if those can be read. */
function unreadableDecision({ path }: DataSource, { Contents: contents }: SourceStatus): Decision {
  if ((contents?.State ?? 'empty') !== 'empty') return { action: 'keep', reason: 'data' }
  return exists(path) ? { action: 'empty' } : { action: 'keep', reason: 'missing' }
}

/** Whether the cluster has a file or a directory. The local path cannot tell if it is missing. */
function storedFileName(source: DataSource, { Contents: contents }: SourceStatus): string | null {
  if (contents?.Version) return contents.Version.FileName || null
  return contents?.OnlyFile === basename(source.path) ? contents.OnlyFile : null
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
  const excludes = withDesktopFiles ? undefined : isDesktopFile
  return {
    ...scanned,
    isFile: source.fileName !== null,
    // Missing mount points are left out, since a new mount is no local change.
    // If the tree changes right now, a copy fails with the path.
    fingerprint: (await summarizeTree({ path, fileName, excludes }).catch(() => null))?.fingerprint ?? 'changing',
    ...checkoutOrigin(project.directory),
    ...(scanned.hasDesktopFiles && { whole: await scanLocal(deploy, project, source, true) }),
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

/** The record of a version, as far as it describes the local path. */
export const localInfo = (local: LocalData): Pick<VersionInfo, 'Origin' | 'LocalFingerprint' | 'Permissions'> => ({
  Origin: local.origin,
  LocalFingerprint: local.fingerprint,
  Permissions: versionPermissions(local),
})

/** Whether the copy is large enough to need `--data` or a confirmation, and no earlier one was. */
export const needsConfirmation = ({ decision, local, status }: SourcePlan): boolean =>
  (decision.action === 'copy' || decision.action === 'update') &&
  local!.diskBytes > SMALL_SOURCE_BYTES &&
  (status.Contents?.Version?.SizeBytes ?? 0) <= SMALL_SOURCE_BYTES

/** The source's line in the plan. */
export const planLine = (plan: SourcePlan): string => `Data ${plan.source.displayPath}: ${planText(plan)}`

function planText({ decision, local, status }: SourcePlan): string {
  const size = humanSize(local?.diskBytes ?? 0, 3)
  const hasFiles = (status.Contents?.State ?? 'empty') !== 'empty'
  const former = hasFiles ? ", and keep the cluster's files as a former copy" : ''
  switch (decision.action) {
    case 'copy':
    case 'replace':
      return `copy ${size}${former}`
    case 'update':
      return `changed: copy ${size}, and restart the tasks that mount it`
    case 'empty':
      return 'starts empty'
    case 'takeOver':
      return `copy ${decision.from.description}${former}`
    case 'keep':
      if (decision.reason === 'unchanged') return 'unchanged'
      return hasFiles ? `keep the data on ${status.Hostname}` : 'starts empty, since the path does not exist'
  }
}
