// Brings the files of `shoal swarm upgrade --package` to the nodes.
import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import { text } from 'node:stream/consumers'
import { ApiError, type EngineClient, isUnknownRoute } from '../../common/api/engine-client.js'
import { digestOfFile } from '../../common/file-digest.js'
import { printable } from '../../common/printable.js'
import { humanSize } from '../../common/size.js'
import { type Cli, Exit } from '../command.js'
import { type MaintenanceStatus, type Operation, requireUnblocked } from './maintenance-progress.js'

/** The first bytes of every Debian package (deb(5)). */
const DEB_MAGIC = '!<arch>\ndebian-binary'
/** To how many nodes the manager copies at a time. */
const COPIES_MAX = 5
const REMEDY = 'give shoal_VERSION_ARCHITECTURE.deb, which npm run package builds'

/** A Debian package on this machine. */
interface PackageFile {
  readonly path: string
  readonly digest: string
  readonly sizeBytes: number
}

interface UpgradeOptions {
  readonly Version: string | undefined
  readonly NoRollback: boolean | undefined
  readonly DryRun: boolean | undefined
}

/**
 * Uploads the packages to the manager, has it copy them to the nodes, and starts the upgrade, which then needs neither
 * this machine nor that manager. A dry run returns the plan after the upload.
 */
export async function startPackageUpgrade(
  cli: Cli,
  paths: readonly string[],
  options: UpgradeOptions,
): Promise<Operation> {
  const files = await Promise.all(paths.map(readPackage))
  const api = await cli.api()
  // A worker, and a user who is not an admin, are refused here, before any upload.
  const { Operation: present } = await api.get<MaintenanceStatus>('/shoal/swarm/maintenance')
  for (const file of files) if (!(await isUploaded(api, file))) await upload(cli, api, file)
  const body = { ...options, Packages: files.map(({ path, digest }) => ({ Name: path, Digest: digest })) }
  const plan = await api.post<Operation>('/shoal/swarm/upgrade', { body: { ...body, DryRun: true } })
  if (options.DryRun) return plan
  requireUnblocked(plan)
  // The nodes of an upgrade in progress have their packages, and one of them may be restarting.
  const isInProgress = present?.State === 'running' && present.Version === plan.Version
  if (!isInProgress) await copyToNodes(cli, api, plan)
  return api.post<Operation>('/shoal/swarm/upgrade', { body })
}

/** Checks that a file is a Debian package. The manager checks its content, since this machine may have no dpkg. */
async function readPackage(path: string): Promise<PackageFile> {
  try {
    const file = await stat(path)
    if (!file.isFile() || (await text(createReadStream(path, { end: DEB_MAGIC.length - 1 }))) !== DEB_MAGIC)
      throw new Error(`not a Debian package: ${REMEDY}`)
    return { path, digest: await digestOfFile(path), sizeBytes: file.size }
  } catch (caught) {
    const { code, message } = caught as NodeJS.ErrnoException
    throw new Exit(1, `package ${path}: ${code === 'ENOENT' ? `no such file: ${REMEDY}` : message}`)
  }
}

async function isUploaded(api: EngineClient, { digest }: PackageFile): Promise<boolean> {
  try {
    await api.get(`/shoal/node/packages/${digest}`)
    return true
  } catch (caught) {
    const isNotFound = caught instanceof ApiError && caught.status === 404
    if (isNotFound && !isUnknownRoute(caught)) return false
    throw caught
  }
}

async function upload(cli: Cli, api: EngineClient, { path, digest, sizeBytes }: PackageFile): Promise<void> {
  cli.out(`Uploading ${path} (${humanSize(sizeBytes, 3)})\n`)
  const headers = { 'Content-Type': 'application/vnd.debian.binary-package', 'Content-Length': String(sizeBytes) }
  const stream = createReadStream(path, { end: sizeBytes - 1 })
  await api.put(`/shoal/node/packages/${digest}`, { stream, headers }).catch((caught: Error) => {
    stream.destroy()
    throw new Exit(1, `package ${path}: ${caught.message}\nNothing was installed.`)
  })
}

async function copyToNodes(cli: Cli, api: EngineClient, { Steps }: Operation): Promise<void> {
  const queue = Steps.filter((step) => step.Package)
  const failures = new Set<string>()
  const copyQueued = async (): Promise<void> => {
    for (let step = queue.shift(); step && failures.size === 0; step = queue.shift()) {
      cli.out(`${printable(step.Hostname)}: copying the package\n`)
      await api
        .post(`/shoal/swarm/packages/${step.Package}/copy`, { query: { node: step.NodeID } })
        .catch((caught: Error) => failures.add(caught.message))
    }
  }
  await Promise.all(Array.from({ length: COPIES_MAX }, copyQueued))
  if (failures.size > 0)
    throw new Exit(1, [...failures, 'Nothing was installed. To continue, run the same command again.'].join('\n'))
}
