import type { ClusterVolumeListJson } from '../../common/api/cluster-volume.js'
import type { ServiceJson } from '../../common/api/service.js'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'

/** The volumes with the stack's prefix or label that its services mount. Before its first deploy there are none. */
export async function stackVolumes(api: Api, stack: string): Promise<string[]> {
  if (!/^[\w.-]+$/.test(stack))
    throw new Exit(1, `invalid --stack ${JSON.stringify(stack)}: give the name of one stack`)
  const [labelled, cluster, services] = await Promise.all([
    // This refuses the stack of another team, for which the lists would be empty.
    api.get<{ Volumes: { Name: string }[] }>(`/shoal/stacks/${stack}/volumes`),
    api.get<ClusterVolumeListJson>('/shoal/volumes'),
    api.get<ServiceJson[]>('/services', { filters: { label: [`${STACK_LABEL}=${stack}`] } }),
  ])
  const isOwn = (name: string): boolean => name.startsWith(`${stack}_`) || labelled.Volumes.some((v) => v.Name === name)
  return cluster.Volumes.filter((v) => isOwn(v.Name) && services.some((s) => v.Services.includes(s.Spec.Name))).map(
    (v) => v.Name,
  )
}
