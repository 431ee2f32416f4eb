// Uploads a writable path as a new version of its volume.

import { statSync } from 'node:fs'
import { addAbortSignal, Readable } from 'node:stream'
import { pack } from 'tar-stream'
import type { PartPlan, PathPlan } from '../../common/api/project-plan.js'
import type { Tree } from '../../common/directory-tree.js'
import { isDesktopFile, isFinderSettings } from '../../common/rules/desktop-files.js'
import { LISTED_FILES_MAX } from '../../common/rules/source-files.js'
import type { VersionInfo, VersionParts } from '../../common/rules/volume-source.js'
import { humanSize } from '../../common/size.js'
import { Exit } from '../command.js'
import type { DataSource, DeployContext } from './contract.js'
import type { LocalData, ScannedSource } from './data-source.js'
import { sourcePath, waitForVolume } from './data-volumes.js'
import { type LocalSource, scanSource } from './local-source.js'
import { versionPermissions } from './sent-form.js'
import { trackedFilesOf } from './source-parts.js'
import { ownerOf, type PathOwner } from './tree-archive.js'

/** How often the progress is shown: in place on a terminal, and elsewhere as a new line. */
const PROGRESS_INTERVAL_MS = { live: 200, plain: 5000, quiet: 5000 } as const

const NAMES_BYTES_MAX = 900_000

/** Sends a local path. The volume is unchanged unless all of it has arrived. */
export async function uploadSource(deploy: DeployContext, given: ScannedSource, plan: PathPlan): Promise<void> {
  const { Source: volume, Version: version, Action: action } = plan
  const { Contents, Hostname } = await waitForVolume(deploy, volume)
  const scanned = { ...given, local: sentFiles(given.local, action, Contents.Paths) }
  const { source } = scanned
  const isEmpty = action === 'empty'
  const local = await sentPart(deploy, scanned, plan)
  const named = (...actions: PartPlan['Action'][]): string[] =>
    (plan.Parts ?? []).flatMap(({ Name, Action }) => (actions.includes(Action) ? Name : []))
  const replaces = scanned.json.Replaces
  if (local && local.diskBytes > Contents.FreeBytes)
    throw new Exit(
      1,
      `${source.displayPath} has ${humanSize(local.diskBytes, 3)}, but volume ${volume} on ${Hostname} has space for ${humanSize(Contents.FreeBytes, 3)}: free some space, or first deploy a larger shoal.size without this copy. Then run the command again`,
    )
  for (const warning of local?.warnings ?? []) deploy.progress.warn(warning)
  const copy = { name: source.displayPath, hostname: Hostname, totalBytes: local?.sizeBytes ?? 0 }
  await withProgress(deploy, copy, async (onProgress) => {
    const archive = local?.archive({ onProgress }) ?? emptyArchive(source, scanned.local?.owners)
    const stream = addAbortSignal(deploy.signal, Readable.from(archive, { objectMode: false }))
    const path = `${sourcePath(volume)}/${version}`
    try {
      await deploy.api.put(path, { stream, query: { replaces: replaces || action === 'parts' } })
    } catch (error) {
      throw stream.errored ?? error
    } finally {
      stream.destroy()
    }
    const body: VersionInfo & VersionParts & { readonly TrackedFiles: readonly string[] } = {
      Origin: scanned.local?.origin ?? '',
      LocalFingerprint: scanned.local?.fingerprint ?? '',
      Permissions: scanned.local ? versionPermissions(scanned.local) : '',
      Digest: (!isEmpty && (await local?.digest())) || '',
      FileName: source.fileName ?? '',
      IsData: isEmpty,
      Replaces: replaces,
      Parts: named('send', 'empty_file', 'empty_directory'),
      RemovedParts: named('remove'),
      TrackedParts: (plan.Parts ?? []).flatMap(({ Name, IsTracked }) => (IsTracked ? Name : [])),
      // The node lists these if it cannot list all files.
      TrackedFiles: action === 'parts' ? [] : listedFiles(source),
    }
    await deploy.api.post(`${path}/commit`, { body })
  })
}

/** Returns the files that git tracks, unless their names would make the request too large. */
function listedFiles(source: DataSource): string[] {
  const names = trackedFilesOf(source)
  return names.length <= LISTED_FILES_MAX && Buffer.byteLength(JSON.stringify(names)) <= NAMES_BYTES_MAX ? names : []
}

/**
 * Chooses whether a path is sent with the files that are named as desktop metadata, since users can have stored those as data.
 * A first copy has them, and so has an update of a volume whose files `present` include some.
 */
function sentFiles(local: LocalData | null, action: PathPlan['Action'], present: readonly string[]): LocalData | null {
  const hasSome = present.some((path) => isDesktopFile(path) && !isFinderSettings(path))
  const isWhole = action === 'copy' || action === 'replace' || (action === 'update' && hasSome)
  return isWhole && local?.omittedFile ? local.whole! : local
}

/** Returns the part of a path that is sent: all of it, the planned parts, or for an empty start the followed paths. */
async function sentPart(
  { context, signal }: DeployContext,
  { source, local, json }: ScannedSource,
  { Action, Parts = [] }: PathPlan,
): Promise<LocalSource | null> {
  const scan = (limits: Pick<Tree, 'only' | 'mountPoints'>): Promise<LocalSource> =>
    scanSource({ ...source, ...limits }, { projectDirectory: context.projectFiles().directory, signal })
  if (Action === 'parts') {
    const sent = Parts.filter((part) => part.Action !== 'remove')
    const emptied = sent.filter((part) => part.Action !== 'send')
    return scan({
      only: sent.map(({ Name }) => Name),
      mountPoints: emptied.map((part) => ({ name: part.Name, isFile: part.Action === 'empty_file' })),
    })
  }
  if (Action !== 'empty') return local
  // Otherwise an empty volume needs nothing of its path, which may be unreadable.
  const only = json.Followed.flatMap(({ Name, Exists }) => (Exists && (Name || !json.Replaces) ? Name : []))
  return only.length > 0 ? scan({ only }) : null
}

/** Returns an archive with an empty file or directory that has the source's owner and mode. */
function emptyArchive({ path, fileName }: DataSource, owners?: readonly PathOwner[]): AsyncIterable<Uint8Array> {
  const stats = statSync(path, { throwIfNoEntry: false }) ?? null
  const { uid, gid } = ownerOf({ name: '', stats }, owners)
  const mode = stats?.mode ?? 0o755
  const archive = pack()
  archive.entry({ name: fileName ?? './', type: fileName ? 'file' : 'directory', uid, gid, mode: mode & 0o7777 }, '')
  archive.finalize()
  return archive as AsyncIterable<Uint8Array>
}

/** Shows a copy's progress, and adds the path and the remedy to the daemon's errors. */
async function withProgress(
  { progress, signal }: DeployContext,
  { name, hostname, totalBytes }: { readonly name: string; readonly hostname: string; readonly totalBytes: number },
  copy: (onProgress: (bytes: number) => void) => Promise<void>,
): Promise<void> {
  const row = `Data ${name}`
  let shownMs = performance.now()
  progress.report(row, `Copying to ${hostname}`)
  try {
    await copy((bytes) => {
      if (performance.now() - shownMs < PROGRESS_INTERVAL_MS[progress.style]) return
      shownMs = performance.now()
      progress.report(row, `Copying ${humanSize(bytes, 3)}${totalBytes ? ` of ${humanSize(totalBytes, 3)}` : ''}`)
    })
  } catch (error) {
    progress.report(row, 'Error')
    signal.throwIfAborted()
    if (error instanceof Exit) throw error
    const cause = (error as Error).message.replace(/^Error response from daemon: /, '')
    throw new Exit(1, `failed to copy ${name} to ${hostname}: ${cause}. No service has changed: run the command again`)
  }
  progress.report(row, 'Complete')
}
