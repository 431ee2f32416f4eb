import type { Engine, MigrationModules } from './contract.js'
import { onNodes } from './engine-api.js'
import type { NodeRecord, VolumeRecord } from './progress.js'

/** Runs one of the two stages of the copies: all nodes at once, and on each one volume after the other. */
export async function copyVolumes(
  modules: MigrationModules,
  stage: 'precopyVolume' | 'finishVolume',
  copy: {
    readonly nodes: readonly NodeRecord[]
    readonly volumes: readonly VolumeRecord[]
    readonly to: Engine
    readonly switchId: string
  },
): Promise<void> {
  const { to, switchId } = copy
  await onNodes(copy.nodes, async (node) => {
    for (const { name, labels } of copy.volumes.filter(({ nodeIds }) => nodeIds.includes(node.id))) {
      modules.log(`${node.hostname}: ${stage === 'precopyVolume' ? 'copying' : 'finishing the copy of'} volume ${name}`)
      await modules.host(node)[stage]({ name, labels, to, switchId, dockerRoot: node.dockerRoot })
    }
  })
}
