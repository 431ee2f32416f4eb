// What a change of a service does to an earlier update that is in progress or paused.
import {
  type Service,
  type ServiceSpec,
  type TaskSpec,
  type Timestamp,
  UpdateFailureAction,
  UpdateState,
  UpdateStatus,
} from '#proto'
import { equal } from '../objects/index.js'
import { isPaused } from '../orchestrator/index.js'

type RollbackTarget = Pick<Service, 'previousSpec' | 'previousSpecVersion'>

/**
 * What a rollback returns to after the change to `spec`. Usually that is the present spec. One whose update has not
 * completed may never have worked, so it does not become the target of a retry, of scaling or of an automatic rollback.
 */
export function rollbackTarget(service: Service, spec: ServiceSpec): RollbackTarget {
  const { previousSpec, previousSpecVersion } = service
  const state = service.updateStatus?.state
  const isUnfinished = state === UpdateState.UPDATE_UPDATING || state === UpdateState.UPDATE_PAUSED
  if (isUnfinished && previousSpec !== null) {
    // The scaling is not part of the update, so a rollback does not undo it.
    if (onlyScales(service, spec)) return { previousSpec: { ...previousSpec, mode: spec.mode }, previousSpecVersion }
    const isAutomatic = spec.update?.failureAction === UpdateFailureAction.FAILURE_ROLLBACK
    if (isAutomatic || retriesPausedUpdate(service, spec)) return { previousSpec, previousSpecVersion }
  }
  return { previousSpec: service.spec, previousSpecVersion: service.specVersion }
}

/**
 * The status after a change that continues or resumes an update with the same tasks; otherwise null. Without it, the
 * slots that have failed or are being monitored would count as updated.
 */
export function statusAfterUpdate(service: Service, spec: ServiceSpec, now: Timestamp): UpdateStatus | null {
  const status = service.updateStatus
  if (service.halt?.all || !equal(taskWithoutAuth(service.spec!), taskWithoutAuth(spec))) return null
  if (isPaused(service) || status?.isRetry)
    return UpdateStatus.create({
      state: UpdateState.UPDATE_UPDATING,
      startedAt: now,
      message: 'update in progress',
      isRetry: true,
    })
  return status?.state === UpdateState.UPDATE_UPDATING && onlyScales(service, spec) ? status : null
}

const onlyScales = ({ spec: present }: Service, spec: ServiceSpec): boolean =>
  present !== null && !equal(present.mode, spec.mode) && equal({ ...present, mode: spec.mode }, spec)

function retriesPausedUpdate({ spec: failed, updateStatus }: Service, spec: ServiceSpec): boolean {
  if (updateStatus?.state !== UpdateState.UPDATE_PAUSED || !failed?.task || !spec.task) return false
  return equal(failed, { ...spec, task: { ...spec.task, forceUpdate: failed.task.forceUpdate } })
}

const taskWithoutAuth = ({ task }: ServiceSpec): TaskSpec | null =>
  task?.container ? { ...task, container: { ...task.container, pullOptions: null } } : task
