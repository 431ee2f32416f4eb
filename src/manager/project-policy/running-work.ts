// The runs of a project's jobs and one-off containers that a planned stop waits for (docs/reference/projects.md, "Stop order"). Pure.
import type { Service, Task } from '#proto'
import { humanDuration } from '../../common/duration.js'
import { listOf } from '../../common/list-of.js'
import { isOfProject } from '../../common/rules/listening.js'
import { taskName } from '../../common/rules/task-template.js'
import { oneOffTasks } from '../objects/one-off.js'
import { stackOf } from '../objects/stack.js'
import type { ReadView } from '../objects/store-contract.js'
import { createdMs, holdsNode, isLostNode, isWanted } from '../objects/task.js'

/** Whether the service is a project's job with a schedule. */
export const isScheduledProjectJob = (service: Service | null): boolean =>
  Boolean(service?.spec?.schedule?.cron) && isOfProject(service?.spec?.task)

/** Whether the task may be at work, and can report its end. */
export const isRunInProgress = (view: Pick<ReadView, 'get'>, task: Task): boolean =>
  isWanted(task) && holdsNode(task) && !isLostNode(view.get('node', task.nodeId))

/** Returns the one-off tasks of a stack that are at work. */
export const runningOneOffTasks = (view: Pick<ReadView, 'get' | 'tasksOfService'>, stack: string): Task[] =>
  oneOffTasks(view).filter(
    (task) => stackOf({ annotations: task.serviceAnnotations }) === stack && isRunInProgress(view, task),
  )

/** For messages: "the one-off container NAME (started by ann 3 hours ago)". `nowMs` is the cluster time. */
export function oneOffText(task: Task, nowMs: number): string {
  const by = task.oneOff!.user && ` by ${task.oneOff!.user}`
  return `the one-off container ${taskName(task)} (started${by} ${humanDuration(nowMs - createdMs(task)).toLowerCase()} ago)`
}

/** For messages: "job shop_invoices and a one-off container of shop_web". With `nowMs`, it describes each one-off container. */
export function runsText(tasks: readonly Task[], nowMs?: number): string {
  const textOf = (task: Task): string =>
    task.oneOff && nowMs !== undefined
      ? oneOffText(task, nowMs)
      : `${task.oneOff ? 'a one-off container of' : 'job'} ${task.serviceAnnotations?.name}`
  return listOf([...new Set(tasks.map(textOf))])
}
