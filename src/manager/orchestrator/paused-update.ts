// While an update is paused, its version is known to fail. So tasks of the old version are replaced by that version.
import { type Service, type Task, TaskState, UpdateState } from '#proto'
import { resolveNetwork } from '../ipam/networks.js'
import { isWanted, millis, stateOf, statusMs } from '../objects/index.js'
import type { ReadView } from '../store/contract.js'
import { endedByItself } from './restart-history.js'
import { rulesFor } from './update-config.js'

export const isPaused = ({ updateStatus }: Service): boolean =>
  updateStatus?.state === UpdateState.UPDATE_PAUSED || updateStatus?.state === UpdateState.ROLLBACK_PAUSED

export const isServing = (task: Task): boolean => isWanted(task) && stateOf(task) === TaskState.TASK_RUNNING

/** Whether a resumed update replaces the task: it is from before, and had not run for the monitor period by then. */
export function needsRetry(task: Task, service: Service): boolean {
  const status = service.updateStatus
  if (!status?.isRetry || task.specVersion?.index === service.specVersion?.index) return false
  const monitoredMs = statusMs(task) + rulesFor(service, false).monitorMs
  return stateOf(task) !== TaskState.TASK_RUNNING || monitoredMs > millis(status.startedAt)
}

/** The newest task of an empty slot that is of the old version, or that ran until it was stopped. */
export const lastWorkingTask = (slot: readonly Task[], isOld: (task: Task) => boolean): Task | undefined =>
  slot.findLast((task) => isOld(task) || (task.status?.container != null && !endedByItself(task)))

/** Whether the task's secrets, configs and networks still exist. Only the current specification protects them. */
export function hasDependencies({ spec }: Task, view: Pick<ReadView, 'get' | 'byName' | 'list'>): boolean {
  const { secrets = [], configs = [] } = spec?.container ?? {}
  return (
    secrets.every(({ secretId }) => view.get('secret', secretId) !== null) &&
    configs.every(({ configId }) => view.get('config', configId) !== null) &&
    (spec?.networks ?? []).every(({ target }) => resolveNetwork(target, view) !== null)
  )
}
