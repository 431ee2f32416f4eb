// `shoal volume rm`.
import type { ClusterVolumeJson } from '../../common/api/cluster-volume.js'
import { printable } from '../../common/printable.js'
import { type Api, ApiError } from '../api.js'
import { type Cli, forEach } from '../command.js'
import { volumePath } from './cluster.js'
import { canConfirmDeletion, confirmDeletion, homedVolumes } from './confirm-deletion.js'

export interface RemoveFlags {
  readonly cluster?: boolean
  readonly force?: boolean
  readonly yes?: boolean
}

const localPath = (name: string): string => `/volumes/${encodeURIComponent(name)}`

export async function removeVolumes(cli: Cli, names: readonly string[], flags: RemoveFlags): Promise<void> {
  const { cluster, force = false, yes } = flags
  const api = await cli.api()
  if (!yes && canConfirmDeletion()) await confirmDeletion(cli, api, await protectedVolumes(api, names, flags))
  if (cluster) return forEach(cli, names, (name) => api.delete(volumePath(name), { force }))
  await forEach(cli, names, async (name) => {
    await api.delete(localPath(name), { force }).catch(async (caught: unknown) => {
      const elsewhere = caught instanceof ApiError && caught.status === 404 && (await elsewhereText(api, name))
      throw elsewhere ? new Error(`${caught.message}: ${elsewhere}`) : caught
    })
    // With --force, the daemon does not say that it lacks the volume.
    const elsewhere = force && (await elsewhereText(api, name))
    if (elsewhere) cli.err(`WARNING: ${elsewhere}\n`)
  })
}

/** Returns those of the volumes that have a backup, a size or a standby, and that the command can delete. */
async function protectedVolumes(
  api: Api,
  names: readonly string[],
  { cluster }: RemoveFlags,
): Promise<ClusterVolumeJson[]> {
  const found: ClusterVolumeJson[] = []
  for (const volume of await homedVolumes(api)) {
    const { Name, Services, LastBackup, Copies } = volume
    const isProtected = LastBackup !== null || Copies.some(({ FileSystem }) => FileSystem)
    if (!names.includes(Name) || Services.length > 0 || !isProtected) continue
    if (cluster || (await api.get(localPath(Name)).catch(() => null))) found.push(volume)
  }
  return found
}

/** Says where a volume is that this node lacks; "" if it has no home. */
async function elsewhereText(api: Api, name: string): Promise<string> {
  const home = (await homedVolumes(api)).find(({ Name }) => Name === name)?.Home
  return home ? printable(`volume ${name} is on ${home.Hostname}: to remove it there, add --cluster`) : ''
}
