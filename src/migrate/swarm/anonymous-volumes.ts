import type { Engine, MigrationModules } from './contract.js'
import { EngineApi, onNodes, TASK_CONTAINERS } from './engine-api.js'
import type { Container } from './objects.js'
import { KEPT_VOLUMES_LABEL } from './options.js'
import { isAnonymousVolume } from './plan-volumes.js'
import type { NodeRecord } from './progress.js'

/**
 * An engine deletes the anonymous volumes of a task that leaves its history, unless another container has them. So each
 * task with such volumes gets a container that is never started. That includes past tasks, and volumes that are empty
 * until the task stops. Idempotent.
 */
export async function keepAnonymousVolumes(
  modules: MigrationModules,
  engine: Engine,
  nodes: readonly NodeRecord[],
): Promise<void> {
  await onNodes(nodes, async (node) => {
    const api = new EngineApi(modules.host(node), engine)
    for (const { Names, ImageID, Mounts } of await api.get<Container[]>(`${TASK_CONTAINERS}&all=1`)) {
      const volumes = (Mounts ?? []).filter(({ Name = '' }) => isAnonymousVolume(Name))
      const task = Names[0]!.slice(1)
      const name = `${task}-volumes`
      if (volumes.length === 0 || (await api.find(`/containers/${name}/json`))) continue
      // The image of a past task may have been removed. Any will do.
      const image =
        (await api.find<{ Id: string }>(`/images/${ImageID}/json`)) ??
        (await api.get<{ Id: string }[]>('/images/json'))[0]
      await api.post(`/containers/create?name=${name}`, {
        Image: image?.Id ?? ImageID,
        Entrypoint: ['true'],
        Labels: { [KEPT_VOLUMES_LABEL]: task },
        HostConfig: {
          NetworkMode: 'none',
          Mounts: volumes.map(({ Name, Destination }) => ({
            Type: 'volume',
            Source: Name,
            Target: Destination,
            VolumeOptions: { NoCopy: true },
          })),
        },
      })
      modules.log(`${node.hostname}: the container ${name} keeps ${volumes.map(({ Source }) => Source).join(', ')}`)
    }
  })
}
