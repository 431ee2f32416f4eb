// The runs of a project's jobs and one-off containers that a planned stop waits for (docs/reference/projects.md, "Stop order"). Pure.
import type { Service, Task } from '#proto'
import { listOf } from '../../common/list-of.js'
import { isOfProject } from '../../common/rules/listening.js'
import type { ReadView } from './store-contract.js'
import { holdsNode, isLostNode, isWanted } from './task.js'

/** Whether the service is a project's job with a schedule. */
export const isScheduledProjectJob = (service: Service | null): boolean =>
  Boolean(service?.spec?.schedule?.cron) && isOfProject(service?.spec?.task)

/** Whether the task may be at work, and can report its end. */
export const isRunInProgress = (view: Pick<ReadView, 'get'>, task: Task): boolean =>
  isWanted(task) && holdsNode(task) && !isLostNode(view.get('node', task.nodeId))

/** For messages: "job shop_invoices and a one-off container of shop_web". */
export function runsText(tasks: readonly Task[]): string {
  const textOf = (task: Task): string =>
    `${task.oneOff ? 'a one-off container of' : 'job'} ${task.serviceAnnotations?.name}`
  return listOf([...new Set(tasks.map(textOf))])
}
