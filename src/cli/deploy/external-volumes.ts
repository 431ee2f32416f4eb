import type { VolumeJson } from '../../common/api/volume.js'
import type { Project } from '../../compose/index.js'
import type { Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import { stackPath } from '../stack/history.js'
import { mountsOfSpec } from '../stack/spec-mounts.js'
import { isPlainVolume } from './classify-mounts.js'
import type { DeployedStack } from './deployed-stack.js'

/**
 * Looks for the external volumes that the cluster does not list: those with a plugin or driver options, and those that were
 * created a moment ago. Returns the cluster's volumes with the latter.
 *
 * @throws Exit if one does not exist, as Compose does
 */
export async function withExternalVolumes(
  api: Pick<Api, 'get'>,
  project: Project,
  deployed: DeployedStack,
): Promise<DeployedStack['volumes']> {
  const volumes = new Map(deployed.volumes)
  const mounted = deployed.services.flatMap(({ Spec }) => mountsOfSpec(Spec, 'volume').map((mount) => mount.Source))
  for (const [key, { external, name = key }] of Object.entries(project.volumes)) {
    if (!external || volumes.has(name) || mounted.includes(name)) continue
    const local = await api.get<VolumeJson>(`/volumes/${encodeURIComponent(name)}`).catch((error: ApiError) => {
      if (error.status === 404 || error.status === 403) return null
      throw error
    })
    if (local) {
      if (isPlainVolume({ driver: local.Driver, driver_opts: local.Options ?? {} }))
        volumes.set(name, local.Labels ?? {})
      continue
    }
    const { NodeIDs } = await api.get<{ NodeIDs: string[] }>(`${stackPath(project.name)}/nodes`, { volume: name })
    if (NodeIDs.length === 0)
      throw new Exit(
        1,
        project.withLocation(
          ['volumes', key],
          `external volume "${name}" not found: create it with "shoal volume create ${name}"`,
        ),
      )
  }
  return volumes
}
