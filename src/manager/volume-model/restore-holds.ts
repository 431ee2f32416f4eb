// Keeps a project's services from starting on restored data of another release (docs/internals/deployments.md, "The
// release of the data"). Pure.
import type { RequestedRestore, Service, Task, Volume } from '#proto'
import { holdsNode, isLostNode, stackOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { findVolume } from './lookup.js'

/** Whether the volume's present data comes from this restore. */
export const hasDataOf = ({ copyId, pointRestore, lastMove }: Volume, { id }: RequestedRestore): boolean =>
  copyId === id ||
  (pointRestore?.id === id && pointRestore.copyId === copyId) ||
  (lastMove?.id === id && lastMove.copyId === copyId)

/** Returns the requested restores of a stack that have replaced their volume's data. */
export const appliedRestores = (view: ReadView, stack: string): RequestedRestore[] =>
  (view.get('projectRecord', stack)?.data?.restores ?? []).filter((restore) => {
    const volume = findVolume(view, restore.volume)
    return volume !== null && hasDataOf(volume, restore)
  })

/** Identifies a service in its present version, so that an update lets it start. */
export const heldServiceKey = ({ id, specVersion }: Pick<Service, 'id' | 'specVersion'>): string =>
  `${id}/${specVersion?.index ?? 0}`

/**
 * Returns the tasks of the waiting services that still run from before the restore. One that does not mount the volume would reach
 * its data over the network. A task on a lost node cannot report its end, and is left out.
 */
export const tasksBeforeRestore = (view: ReadView, stack: string): Task[] =>
  appliedRestores(view, stack)
    .flatMap(({ heldServices }) => heldServices.map((key) => key.split('/')))
    .flatMap(([id, version]) =>
      view.tasksOfService(id!).filter(({ specVersion }) => (specVersion?.index ?? 0) <= Number(version)),
    )
    .filter((task) => holdsNode(task) && !isLostNode(view.get('node', task.nodeId)))

/** Says why a task must not start on its project's restored data yet; undefined if it may. */
export function restoredDataWait(view: ReadView, task: Task): string | undefined {
  const stack = stackOf({ annotations: task.serviceAnnotations })
  const restore = appliedRestores(view, stack).find(({ heldServices }) => {
    const service = view.get('service', task.serviceId)
    return service !== null && heldServices.includes(heldServiceKey(service))
  })
  if (!restore) {
    const [running] = tasksBeforeRestore(view, stack)
    return running && `waiting until ${running.serviceAnnotations?.name} has stopped for the restore`
  }
  const awaited = restore.revision > 0 ? `the rollback to revision ${restore.revision}` : restore.jobs.join(', ')
  return `waiting for ${awaited} after the restore of volume ${restore.volume}`
}
