// Copies a version into a volume: from this machine, or from a stopped container on the volume's home.

import { statSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { addAbortSignal, Readable } from 'node:stream'
import { pack } from 'tar-stream'
import type { VersionInfo } from '../../common/rules/volume-source.js'
import { humanSize } from '../../common/size.js'
import { ApiError } from '../api.js'
import { Exit } from '../command.js'
import type { DataSource, DeployContext } from './contract.js'
import { localInfo, type SourcePlan } from './data-source.js'
import { sourcePath, waitForVolume } from './data-volumes.js'
import type { HostCopy } from './takeover-mounts.js'
import { ownerOf, type PathOwner } from './tree-archive.js'

/** How often the progress is shown: in place on a terminal, and elsewhere as a new line. */
const PROGRESS_INTERVAL_MS = { live: 200, plain: 5000, quiet: 5000 } as const

/** Sends a local path. The volume is unchanged unless all of it has arrived. */
export async function uploadSource(deploy: DeployContext, plan: SourcePlan): Promise<void> {
  const { source, volume, version, decision } = plan
  const isEmpty = decision.action === 'empty'
  // An empty volume needs nothing of its path, which may be unreadable.
  const local = isEmpty ? null : plan.local
  const { Contents, Hostname } = await waitForVolume(deploy, volume)
  if (local && local.diskBytes > Contents.FreeBytes)
    throw new Exit(
      1,
      `${source.displayPath} has ${humanSize(local.diskBytes, 3)}, but volume ${volume} on ${Hostname} has space for ${humanSize(Contents.FreeBytes, 3)}: free some space, or first deploy a larger shoal.size without this copy. Then run the command again`,
    )
  for (const warning of local?.warnings ?? []) deploy.progress.warn(warning)
  const copy = { name: source.displayPath, hostname: Hostname, totalBytes: local?.sizeBytes }
  await withProgress(deploy, copy, async (onProgress) => {
    const archive = local?.archive({ onProgress }) ?? emptyArchive(source, plan.local?.owners)
    const stream = addAbortSignal(deploy.signal, Readable.from(archive, { objectMode: false }))
    const path = `${sourcePath(volume)}/${version}`
    try {
      await deploy.api.put(path, { stream })
    } catch (error) {
      throw stream.errored ?? error
    } finally {
      stream.destroy()
    }
    const body: VersionInfo = {
      ...(plan.local ? localInfo(plan.local) : { Origin: '', LocalFingerprint: '', Permissions: '' }),
      Digest: (await local?.digest()) ?? '',
      FileName: source.fileName ?? '',
      IsData: isEmpty,
      Replaces: decision.action === 'replace',
    }
    await deploy.api.post(`${path}/commit`, { body })
  })
}

/** An archive with an empty file or directory that has the source's owner and mode. */
function emptyArchive({ path, fileName }: DataSource, owners?: readonly PathOwner[]): AsyncIterable<Uint8Array> {
  const stats = statSync(path)
  const { uid, gid } = ownerOf({ name: '', stats }, owners)
  const archive = pack()
  archive.entry(
    { name: fileName ?? './', type: fileName ? 'file' : 'directory', uid, gid, mode: stats.mode & 0o7777 },
    '',
  )
  archive.finalize()
  return archive as AsyncIterable<Uint8Array>
}

/** Has the home copy what a stopped container has mounted. */
export async function importFromHost(
  deploy: DeployContext,
  from: HostCopy,
  { version, info }: { readonly version: string; readonly info: Partial<VersionInfo> },
): Promise<void> {
  const body = { ...info, FileName: from.fileName ?? '', Container: from.containerId, Destination: from.destination }
  const { Hostname } = await waitForVolume(deploy, from.volume)
  await withProgress(deploy, { name: from.description, hostname: Hostname }, async (onProgress) => {
    const response = await deploy.api.stream('POST', `${sourcePath(from.volume)}/${version}/import`, { body })
    for await (const line of createInterface({ input: addAbortSignal(deploy.signal, response) })) {
      const { error, progressDetail } = JSON.parse(line) as { error?: string; progressDetail?: { current: number } }
      if (error) throw new ApiError(error, 500)
      if (progressDetail) onProgress(progressDetail.current)
    }
    const { Contents } = await waitForVolume(deploy, from.volume)
    if (Contents.Version?.ID !== version) throw new ApiError('the connection ended before the copy', 0)
  })
}

/** Shows a copy's progress, and adds the path and the remedy to the daemon's errors. */
async function withProgress(
  { progress, signal }: DeployContext,
  { name, hostname, totalBytes }: { readonly name: string; readonly hostname: string; readonly totalBytes?: number },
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
