import type { VNode } from 'preact'
import type { RollbackView, TaskView } from '../../protocol.js'
import { Changes, RESTART_FIELD } from '../components/changes.js'
import { Notice } from '../components/layout.js'
import { counted } from '../format.js'
import { clusterStore } from '../state/connection.js'
import { hasFailed, isRunning } from '../state/status.js'
import { useStore } from '../state/store.js'
import { ActionDialog } from './action-dialog.js'
import { ProjectNotice } from './project-notice.js'

/** Shows what a rollback would change. It follows the service, since each update gives it another target. */
export function RollbackDialog({ serviceId, name }: { serviceId: string; name: string }): VNode {
  const cluster = useStore(clusterStore)
  const rollback = cluster.services.get(serviceId)?.rollback
  const tasks = [...cluster.tasks.values()].filter((task) => task.serviceId === serviceId)
  return (
    <ActionDialog
      title={`Roll back ${name}?`}
      verb="Roll back"
      isDestructive
      action={rollback ? { type: 'rollback', serviceId } : null}
    >
      {rollback ? <Effects rollback={rollback} tasks={tasks} /> : <p>The service has no previous specification.</p>}
      <ProjectNotice service={cluster.services.get(serviceId)} />
    </ActionDialog>
  )
}

function Effects({ rollback, tasks }: { rollback: RollbackView; tasks: readonly TaskView[] }): VNode {
  const { changes, image, replicas, replacesTasks, stableImage } = rollback
  const running = tasks.filter(isRunning)
  // If tasks are replaced, those that the last update has not reached yet may be the target's already.
  const affected = running.filter((task) => task.isUpToDate === replacesTasks || task.image !== image).length
  const surplus = Math.max(0, running.length - (replicas ?? running.length))
  const replaced = Math.min(affected, running.length - surplus)
  const ofTarget = tasks.filter((task) => task.image === image && task.isUpToDate !== replacesTasks)
  const failure = ofTarget.some(isRunning) ? undefined : ofTarget.findLast(hasFailed)
  return (
    <>
      {changes.length === 0 ? (
        <p>The previous specification is the same as this one.</p>
      ) : changes.every(({ field }) => field === RESTART_FIELD) ? (
        <p>The last update was a restart. A rollback restarts the tasks again, and undoes no earlier change.</p>
      ) : (
        <Changes changes={changes} />
      )}
      {!changes.some(({ field }) => field === 'Image') && (
        <p>
          The image stays <span class="mono">{image}</span>.
        </p>
      )}
      <p class="muted">
        {replaced > 0 ? `This replaces ${counted(replaced, 'running task')}` : 'This replaces no running task'}
        {surplus > 0 && `, and stops ${counted(surplus, 'task')}`}.
      </p>
      {stableImage !== undefined && (
        <Notice tone="warning">
          The previous specification never became stable. The last one that did has the image{' '}
          <span class="mono">{stableImage}</span>: see <span class="mono">shoal service rollback --stable</span>.
        </Notice>
      )}
      {failure && (
        <Notice tone="warning">
          Tasks with that image have failed: <bdi>{failure.error}</bdi>
        </Notice>
      )}
    </>
  )
}
