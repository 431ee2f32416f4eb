// Finds the tasks whose loss may have left the data of a cutover half-migrated (docs/internals/rehearsals.md, "Tasks"). Pure.
import { type Deployment, type Task, TaskEndReason } from '#proto'
import {
  clusterMs,
  createdMs,
  endReason,
  isFromEarlierBoot,
  isLostNode,
  isTerminal,
  isWanted,
  runsOnce,
} from '../../objects/index.js'
import { activeCutover, phaseNamed } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { homeUses } from '../../volume-model/index.js'
import { servicesOf } from '../stacks/steps.js'

/**
 * Returns a task of the update that could write the data, and was lost with its host or daemon. A job counts without a mount
 * too, since it can migrate a database over the network. Call it only while the cutover is updating.
 */
export function lostWriter(view: ReadView, deployment: Deployment): Task | undefined {
  const { volumes, since } = activeCutover(deployment)!
  // The stop creates the tasks that wait for the update, and the earlier ones have ended before the point.
  const stoppedMs = clusterMs(phaseNamed(deployment, 'stop')?.startedAt)
  const isOfUpdate = (task: Task): boolean =>
    task.nodeId !== '' && createdMs(task) >= stoppedMs && clusterMs(task.meta?.updatedAt) >= clusterMs(since)
  const { keptServices } = deployment.project!.rehearsal!
  // A task that has kept running may not have changed since the point.
  const hasKeptRunning = (task: Task): boolean =>
    keptServices.includes(task.serviceAnnotations?.name ?? '') &&
    task.nodeId !== '' &&
    (clusterMs(task.meta?.updatedAt) >= clusterMs(since) || (isWanted(task) && !isTerminal(task)))
  const mountsData = (task: Task): boolean =>
    homeUses(view, task).some((use) => use.isWritable && volumes.some(({ name }) => name === use.name))
  const isLost = (task: Task): boolean =>
    isTerminal(task)
      ? endReason(task) === TaskEndReason.END_HOST_DOWN
      : !isWanted(task) && isLostNode(view.get('node', task.nodeId))
  // A power failure also loses what a completed task has not flushed.
  const hasRebooted = (task: Task): boolean => isFromEarlierBoot(task, view.get('node', task.nodeId))
  return servicesOf(view, deployment.stack)
    .flatMap(({ id, spec }) =>
      view
        .tasksOfService(id)
        .filter((task) => isOfUpdate(task) || hasKeptRunning(task))
        .filter((task) => (mountsData(task) ? isLost(task) || hasRebooted(task) : runsOnce(spec!) && isLost(task))),
    )
    .at(0)
}
