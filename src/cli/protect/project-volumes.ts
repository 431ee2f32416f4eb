// The volumes of a project as the cluster has them.

import type { ClusterVolumeJson, ClusterVolumeListJson } from '../../common/api/cluster-volume.js'
import type { Project } from '../../compose/index.js'
import type { Api } from '../api.js'
import { sizeOf, volumePath } from '../volume/cluster.js'

/** A volume that exists, and the labels that the project gives it. */
export interface ProjectVolume {
  readonly current: ClusterVolumeJson
  readonly labels: Readonly<Record<string, string>>
}

/** Lists all volumes that the user may see. A group is listed as its members. */
export const fetchClusterVolumes = async (api: Pick<Api, 'get'>): Promise<ClusterVolumeJson[]> =>
  (await api.get<ClusterVolumeListJson>('/shoal/volumes')).Volumes

/** Lists the project's own volumes that a service mounts and that a node has. */
export async function fetchProjectVolumes(api: Pick<Api, 'get'>, project: Project): Promise<ProjectVolume[]> {
  const labelsByName = new Map<string, ProjectVolume['labels']>()
  for (const mount of Object.values(project.services).flatMap((service) => service.volumes ?? [])) {
    const volume = mount.type === 'volume' ? project.volumes[mount.source ?? ''] : undefined
    if (volume?.name && !volume.external)
      labelsByName.set(volume.name, { ...volume.labels, ...labelsByName.get(volume.name), ...mount.volume?.labels })
  }
  if (labelsByName.size === 0) return []
  return (await fetchClusterVolumes(api)).flatMap((current) => {
    const labels = labelsByName.get(current.Name)
    return labels && activeCopy(current) ? { current, labels } : []
  })
}

/** The copy that a volume's tasks use. */
export const activeCopy = ({ Copies, Home }: ClusterVolumeJson): ClusterVolumeJson['Copies'][number] | undefined =>
  Copies.find(({ State, NodeID }) => State === 'active' && (Home === null || NodeID === Home.NodeID))

/** Measures the data of volumes, in bytes. A group counts once, with all its members. Null if a node does not answer. */
export async function measureVolumes(api: Api, volumes: readonly ClusterVolumeJson[]): Promise<number | null> {
  const names = new Map(volumes.map(({ Group, Name }) => [Group ?? Name, Name]))
  const sizes = await Promise.all(
    [...names.values()].map(async (name) => sizeOf(await api.get<ClusterVolumeJson>(volumePath(name), { size: true }))),
  )
  return sizes.includes(-1) ? null : sizes.reduce((sum, size) => sum + size, 0)
}
