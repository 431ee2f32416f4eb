// Sends the read-only paths of a project to the cluster, where each version of a path is an image.

import { hash } from 'node:crypto'
import { basename, join } from 'node:path'
import { Readable } from 'node:stream'
import { unlessAborted } from '../../common/abort.js'
import type { CheckoutFiles, PlanJson } from '../../common/api/project-plan.js'
import { decodeName, type TreeEntry } from '../../common/directory-tree.js'
import { CHECKSUM_HEADER, type ProjectFilesJson } from '../../common/rules/project-files.js'
import { humanSize } from '../../common/size.js'
import type { Project } from '../../compose/index.js'
import { mapServices } from '../../compose/translate/index.js'
import { reportBackupKeyFile } from '../backup-key-files.js'
import { Exit } from '../command.js'
import { stackPath } from '../stack/history.js'
import { type Classification, FILES_ROOT, type FilesSource } from './classify-mounts.js'
import type { DeployContext } from './contract.js'
import { pathPlanOf } from './data.js'
import { type LocalSource, type ScanOptions, scanSource } from './local-source.js'

/** The limits of one path. Each manager stores a whole copy for each revision that has changed it. */
const BYTES_MAX = 256e6
const ENTRIES_MAX = 100_000
const LIMIT_REMEDY = 'mount a smaller directory, build the files into the image, or remove :ro to make it a volume'

/** A read-only path, and its description for the leader. */
export interface ScannedFiles {
  readonly source: FilesSource
  readonly local: LocalSource
  readonly checksum: string
  readonly json: CheckoutFiles
}

/** Reads the project files, and finds the versions that the cluster has already. */
export async function describeProjectFiles(
  deploy: DeployContext,
  { project, files }: Classification,
): Promise<ScannedFiles[]> {
  if (files.length === 0) return []
  const { Files } = await deploy.api.get<{ Files: ProjectFilesJson[] }>(`${stackPath(project.name)}/files`)
  const scanned: ScannedFiles[] = []
  for (const source of files) {
    const options = { projectDirectory: project.directory, signal: deploy.signal, onEntry: entryCheck(source) }
    const local = await scanSource(source, options)
    for (const file of local.backupKeyFiles) reportBackupKeyFile(file, 'directory', deploy.context.warn)
    const checksums = await checksumsOf(source, local, options)
    const checksum = checksums[0]!
    const stored = Files.filter(({ Reference }) => Reference.startsWith(`${source.repository}:`))
    const json = {
      Path: source.displayPath,
      Repository: source.repository,
      Exists: local.exists,
      FileName: source.fileName ?? '',
      SizeBytes: local.sizeBytes,
      FileCount: local.contentFileCount,
      StoredVersions: stored.map(({ Reference }) => Reference),
      SameVersions: stored.filter(({ Checksum }) => checksums.includes(Checksum)).map(({ Reference }) => Reference),
    }
    if (json.SameVersions.length === 0)
      for (const warning of [...local.warnings, ...(await local.accessWarnings())]) deploy.context.warn(warning)
    scanned.push({ source, local, checksum, json })
  }
  return scanned
}

/** The checksum of a path, followed by that of a copy by 0.5.0 if that had files of the Finder or of Windows. */
async function checksumsOf(source: FilesSource, local: LocalSource, options: ScanOptions): Promise<string[]> {
  const whole = local.hasDesktopFiles
    ? [await scanSource(source, { ...options, onEntry: undefined, withDesktopFiles: true })]
    : []
  return Promise.all(
    [local, ...whole].map(async (scan) =>
      hash('sha256', [await scan.digest(), scan.permissionsDigest, scan.ownersKey].filter(Boolean).join(' ')),
    ),
  )
}

/** Returns a check that ends the scan at the first entry that is past a limit, or that an image cannot have. */
function entryCheck({ displayPath, fileName }: FilesSource): (entry: TreeEntry) => void {
  let bytes = 0
  let entries = 0
  return ({ name, type, stats }) => {
    if (type === 'file') bytes += stats?.size ?? 0
    if (name !== '') entries++
    const limit = bytes > BYTES_MAX ? humanSize(BYTES_MAX) : entries > ENTRIES_MAX ? `${ENTRIES_MAX} files` : ''
    if (limit) throw new Exit(1, `${displayPath} has more than ${limit}, the limit for project files: ${LIMIT_REMEDY}`)
    if (!basename(name).startsWith('.wh.')) return
    const shown = fileName ? displayPath : `${displayPath}/${decodeName(name)}`
    throw new Exit(
      1,
      `${shown}: images reserve names that begin with ".wh.": rename it, or remove :ro to make ${displayPath} a volume`,
    )
  }
}

/** Sends the versions that the plan needs. Returns the paths as they are afterwards. */
export async function sendProjectFiles(
  deploy: DeployContext,
  stack: string,
  files: readonly ScannedFiles[],
  plan: PlanJson,
): Promise<ScannedFiles[]> {
  const sent: ScannedFiles[] = []
  for (const scanned of files) {
    const { json } = scanned
    const added = pathPlanOf(plan, json.Repository).Action === 'copy' ? [await send(deploy, stack, scanned)] : []
    const versions = {
      StoredVersions: [...json.StoredVersions, ...added],
      SameVersions: [...json.SameVersions, ...added],
    }
    sent.push({ ...scanned, json: { ...json, ...versions } })
  }
  return sent
}

async function send(
  { api, progress, signal }: DeployContext,
  stack: string,
  { source, local, checksum }: ScannedFiles,
): Promise<string> {
  const resource = `Files ${source.displayPath}`
  progress.report(resource, 'Sending')
  const stream = Readable.from(local.archive({ rootName: FILES_ROOT }), { objectMode: false })
  try {
    const request = { query: { source: basename(source.repository) }, headers: { [CHECKSUM_HEADER]: checksum }, stream }
    const { Reference } = await unlessAborted(api.post<ProjectFilesJson>(`${stackPath(stack)}/files`, request), signal)
    progress.report(resource, 'Sent')
    return Reference
  } catch (error) {
    progress.report(resource, 'Error')
    if (stream.errored instanceof Exit) throw stream.errored
    signal.throwIfAborted()
    throw new Exit(
      1,
      `failed to send ${source.displayPath}: ${(error as Error).message}\nNothing was deployed; run the command again.`,
    )
  } finally {
    stream.destroy()
  }
}

/** Gives the mounts of project files their images. Those that have not been sent keep the repository's name. */
export function withFileVersions(project: Project, files: readonly ScannedFiles[], plan: PlanJson): Project {
  const byRepository = new Map(files.map(({ json }) => [json.Repository, json]))
  return mapServices(project, (service) => {
    const volumes = service.volumes?.map((mount) => {
      const local = byRepository.get(mount.source ?? '')
      if (!local) return mount
      const { Version, FileName } = pathPlanOf(plan, local.Repository)
      const source = Version || (local.SameVersions[0] ?? mount.source)
      return { ...mount, source, image: { subpath: join(FILES_ROOT, FileName) } }
    })
    return volumes ? { ...service, volumes } : service
  })
}
