import { type Task, TaskState } from '#proto'
import { taskName } from '../../common/rules/task-template.js'
import { byCreation, isGlobal, stateOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** Where a task's container is. */
export interface TaskContainer {
  readonly taskId: string
  readonly nodeId: string
  /** The container's name. */
  readonly name: string
  /** Empty if no container was made yet. */
  readonly containerId: string
}

/** The shortest id prefix that is accepted. Docker shows this many digits. */
const ID_DIGITS_MIN = 12

/**
 * Finds the task whose container a user means. The reference is the container's id or its beginning, its name
 * ("web.1.<task id>"), or in short "web.1", for global services "agent.HOSTNAME". Of several tasks in one place, it is
 * the one that runs, otherwise the latest. Null if there is none.
 */
export function findTaskContainer(view: ReadView, reference: string): TaskContainer | null {
  const text = reference.replace(/^\//, '')
  if (/^[0-9a-f]+$/.test(text)) {
    if (text.length < ID_DIGITS_MIN) return null
    const owner = view.list('task').find((t) => t.status?.container?.containerId.startsWith(text))
    return owner ? containerOf(owner) : null
  }
  const dot = text.indexOf('.')
  if (dot <= 0) return null
  const named = view.get('task', text.slice(text.lastIndexOf('.') + 1))
  if (named && taskName(named) === text) return containerOf(named)
  const tasks = tasksAt(view, text.slice(0, dot), text.slice(dot + 1))
  const best = tasks.find((t) => stateOf(t) === TaskState.TASK_RUNNING) ?? tasks[0]
  return best ? containerOf(best) : null
}

/** The tasks in this place that were given to a node, the latest first. */
function tasksAt(view: ReadView, name: string, place: string): Task[] {
  const service = view.byName('service', name)
  if (!service) return []
  const isThere = (t: Task): boolean =>
    isGlobal(service)
      ? t.nodeId === place || view.get('node', t.nodeId)?.description?.hostname.toLowerCase() === place.toLowerCase()
      : String(t.slot) === place
  return view
    .tasksOfService(service.id)
    .filter((t) => t.nodeId !== '' && isThere(t))
    .sort(byCreation)
    .reverse()
}

const containerOf = (t: Task): TaskContainer => ({
  taskId: t.id,
  nodeId: t.nodeId,
  name: taskName(t),
  containerId: t.status?.container?.containerId ?? '',
})
