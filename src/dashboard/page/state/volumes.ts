import type { ClusterVolumeJson, ClusterVolumeListJson } from '../../../common/api/cluster-volume.js'
import type { Cluster } from './cluster.js'
import { type Loaded, useEngine } from './use-engine.js'

/** Reads the cluster's volumes. The age of a standby changes without an event, so they are also read as often as the usage. */
export const useVolumes = ({ versions }: Cluster): Loaded<ClusterVolumeListJson> =>
  useEngine('/shoal/volumes', versions.volumes + versions.backups + versions.usage)

/** Returns one entry for each group, in place of those of its members. */
export function withGroups(volumes: readonly ClusterVolumeJson[]): ClusterVolumeJson[] {
  const rows = new Map<string, ClusterVolumeJson>()
  for (const volume of volumes) {
    const Name = volume.Group ?? volume.Name
    rows.set(Name, {
      ...volume,
      Name,
      Services: [...new Set([...(rows.get(Name)?.Services ?? []), ...volume.Services])],
    })
  }
  return [...rows.values()]
}
