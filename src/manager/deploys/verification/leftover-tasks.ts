// Lets the unverified tasks serve whose deployment has ended without them, as after a cancel. Only on the leader.
import { type Task, VerificationState } from '#proto'
import { awaitsResponse } from '../../../common/rules/startup.js'
import { isUnverified } from '../../../common/rules/verification.js'
import { isReady, isRunning, stackOf } from '../../objects/index.js'
import { verifyingDeployment } from '../../project-policy/index.js'
import type { ReadView, Store } from '../../store/index.js'
import { writeEach } from '../stacks/steps.js'
import { isOutdated, isReadyOnNode } from './progress.js'

/** Marks those tasks as passed once they are ready. One with a starting page is better than none. */
export function releaseLeftoverTasks(store: Store): Promise<void> {
  const view = store.view()
  const due = view
    .list('service')
    .filter(({ spec }) => view.get('projectRecord', stackOf(spec)))
    .flatMap(({ id }) => view.tasksOfService(id).filter((task) => isDue(view, task)))
  return writeEach(store, due, (tx, { id }) => {
    const task = tx.get('task', id)
    if (!task || !isDue(tx, task)) return
    const verification = { ...task.verification!, state: VerificationState.VERIFICATION_PASSED, message: '' }
    tx.update('task', { ...task, verification })
  })
}

function isDue(view: ReadView, task: Task): boolean {
  const service = isUnverified(task) && isRunning(task) ? view.get('service', task.serviceId) : null
  if (!service || verifyingDeployment(view, service)) return false
  const isOnly = !view.tasksOfService(service.id).some(isReady)
  if (isReadyOnNode(task) && !task.status!.startup?.loopbackSockets.length)
    return isOnly || !isOutdated(view, service, task)
  return isOnly && awaitsResponse(task)
}
