// Lets the unverified tasks serve whose deployment has ended without them, as after a cancel. Only on the leader.
import { type Task, VerificationState } from '#proto'
import { awaitsResponse } from '../../../common/rules/startup.js'
import { isUnverified } from '../../../common/rules/verification.js'
import { isReady, isRunning } from '../../objects/index.js'
import { verifyingDeployment } from '../../project-policy/index.js'
import type { ReadView, Store } from '../../store/index.js'
import { servicesOf, writeEach } from '../stacks/steps.js'
import { isOutdated, isReadyOnNode } from './progress.js'

const { VERIFICATION_PASSED, VERIFICATION_FAILED } = VerificationState

/** Marks those tasks as passed once they are ready, unless one of their pages has failed and another task serves. */
export function releaseLeftoverTasks(store: Store): Promise<void> {
  const view = store.view()
  const due = view
    .list('projectRecord')
    .flatMap(({ id }) => servicesOf(view, id))
    .flatMap(({ id }) => view.tasksOfService(id).filter((task) => dueState(view, task) !== null))
  return writeEach(store, due, (tx, { id }) => {
    const task = tx.get('task', id)
    const state = task && dueState(tx, task)
    if (task && state !== null) tx.update('task', { ...task, verification: { ...task.verification!, state } })
  })
}

/** Returns the state that a task has to get; null if it stays as it is. */
function dueState(view: ReadView, task: Task): VerificationState | null {
  const service = isUnverified(task) && isRunning(task) ? view.get('service', task.serviceId) : null
  if (!service || verifyingDeployment(view, service)) return null
  const isUsable = isReadyOnNode(task) && !task.status!.startup?.loopbackSockets.length
  // A starting page, or a release with a broken page, is better than no task.
  if (!view.tasksOfService(service.id).some(isReady))
    return isUsable || awaitsResponse(task) ? VERIFICATION_PASSED : null
  const { state, hasFailedPage } = task.verification!
  if (hasFailedPage) return state === VERIFICATION_FAILED ? null : VERIFICATION_FAILED
  return isUsable && !isOutdated(view, service, task) ? VERIFICATION_PASSED : null
}
