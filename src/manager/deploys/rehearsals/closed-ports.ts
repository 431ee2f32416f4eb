// Opens the published ports that a cutover has closed (docs/internals/rehearsals.md, "Published ports"). Only on the leader.
import type { Task } from '#proto'
import { isTerminal, stackOf } from '../../objects/index.js'
import { mustClosePorts } from '../../project-policy/index.js'
import type { ReadView, Store } from '../../store/index.js'
import { writeEach } from '../stacks/steps.js'

/** Opens the ports of all tasks whose stack is no longer in a cutover, however that has ended. */
export function openPorts(store: Store): Promise<void> {
  const isDue = (view: ReadView, task: Task): boolean =>
    task.arePortsClosed && !isTerminal(task) && !mustClosePorts(view, task)
  const view = store.view()
  const due = view
    .list('service')
    .filter(({ spec }) => view.get('projectRecord', stackOf(spec)))
    .flatMap(({ id }) => view.tasksOfService(id).filter((task) => isDue(view, task)))
  return writeEach(store, due, (tx, { id }) => {
    const task = tx.get('task', id)
    if (task && isDue(tx, task)) tx.update('task', { ...task, arePortsClosed: false })
  })
}
