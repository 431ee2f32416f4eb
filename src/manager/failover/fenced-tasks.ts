// The tasks that an automatic failover has left on the former home.
import type { Task } from '#proto'
import { isLostNode } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { VolumeIndex } from '../volume-model/index.js'

/** Those whose node is not down yet. They answer no client and have another copy, so their successors need not wait for them. */
export function fencedTasks(view: ReadView): Task[] {
  const index = new VolumeIndex(view)
  return view
    .list('volume')
    .filter(({ lastFailover, copyId }) => lastFailover?.isAutomatic && lastFailover.copyId === copyId)
    .flatMap((volume) => index.users(volume).filter((task) => task.nodeId !== volume.home))
    .filter((task) => !isLostNode(view.get('node', task.nodeId)))
}
