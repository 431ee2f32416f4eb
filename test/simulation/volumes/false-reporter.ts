import { CopyState, NodeAvailability, type NodeDescription, type Volume, VolumeCopy, VolumeTransfer } from '#proto'
import { FEATURES } from '../../../src/common/features.js'
import type { World } from './world.js'

/** A worker that has no data, and claims copies and transfers of the volumes that have a home. It knows all their ids. */
export class FalseReporter {
  static readonly ID = 'n5'

  constructor(private readonly world: World) {}

  /** It is paused, so it gets no task or volume but by its reports. */
  async join(): Promise<void> {
    const { cluster } = this.world
    await cluster.addNode(FalseReporter.ID, { features: [...FEATURES] })
    await cluster.setNode(FalseReporter.ID, { availability: NodeAvailability.PAUSE })
  }

  report(): void {
    const { world } = this
    const volumes = world.store.view().list('volume')
    const copyIds = (volume: Volume): string[] => [volume.copyId, volume.move?.copyId ?? volume.copyId]
    this.#describe({
      volumes: volumes.map((volume) =>
        VolumeCopy.create({
          name: volume.spec!.annotations!.name,
          volumeId: volume.id,
          id: world.pick(copyIds(volume)),
          state: world.pick([CopyState.COPY_ACTIVE, CopyState.COPY_STAGED]),
          generation: volume.generation + world.pick([0, 1, 1000]),
        }),
      ),
      volumeTransfers: volumes.flatMap(({ move }) =>
        move ? VolumeTransfer.create({ copyId: move.copyId, isCaughtUp: true }) : [],
      ),
    })
  }

  retract(): void {
    this.#describe({ volumes: [], volumeTransfers: [] })
  }

  #describe(fields: Pick<NodeDescription, 'volumes' | 'volumeTransfers'>): void {
    this.world.store
      .update((tx) => {
        const node = tx.get('node', FalseReporter.ID)!
        tx.update('node', { ...node, description: { ...node.description!, ...fields } })
      })
      // A report is lost if the leader cannot write.
      .catch(() => {})
  }
}
