import type { ClusterVolumeJson, ClusterVolumeListJson } from '../../common/api/cluster-volume.js'
import type { Service } from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import { stackFilter } from '../stack/queries.js'
import { mountsOfSpec } from '../stack/spec-mounts.js'

/** What earlier deploys have left in the cluster. Volumes stay after `stack rm`. */
export interface DeployedStack {
  readonly services: readonly Service[]
  /** The labels of the visible volumes that can have a home, by name. */
  readonly volumes: ReadonlyMap<string, Readonly<Record<string, string>>>
  readonly homes: ReadonlyMap<string, ClusterVolumeJson['Home']>
}

/** Reads a stack's services and the cluster's volumes. */
export async function fetchDeployedStack(api: Api, stack: string): Promise<DeployedStack> {
  const [services, { Volumes }] = await Promise.all([
    api.get<Service[]>('/services', { filters: stackFilter(stack) }),
    api.get<ClusterVolumeListJson>('/shoal/volumes'),
  ])
  const volumes = new Map(Volumes.map(({ Name, Labels }) => [Name, Labels]))
  // A volume keeps the labels that it was created with, so those of its mounts are newer.
  for (const { Source, VolumeOptions } of services.flatMap(({ Spec }) => mountsOfSpec(Spec, 'volume')))
    if (Source && VolumeOptions?.Labels) volumes.set(Source, { ...volumes.get(Source), ...VolumeOptions.Labels })
  return { services, volumes, homes: new Map(Volumes.map(({ Name, Home }) => [Name, Home])) }
}
