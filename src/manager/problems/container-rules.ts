import { ContainerCondition, type FailingContainer, type Node, NodeState, TaskState } from '#proto'
import { printable } from '../../common/printable.js'
import { onHost, remedy, step } from '../../common/rules/remedy.js'
import { isWanted, stateOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import type { Problem, ProblemRule } from './contract.js'
import { nodeName } from './node-rules.js'
import { nodeFailure } from './problem-key.js'

/** For each node. */
const CONTAINERS_MAX = 20
const NAME_LENGTH_MAX = 200
const ERROR_LENGTH_MAX = 300

/** Standalone containers that keep restarting or are unhealthy, and tasks whose container is paused. */
export const containerProblems: ProblemRule = (view) =>
  view.list('node').flatMap((node) => {
    if (node.status?.state === NodeState.NODE_DOWN) return []
    const reported = node.description?.failingContainers.slice(0, CONTAINERS_MAX) ?? []
    return reported.flatMap((container) => problemOf(view, node, container) ?? [])
  })

function problemOf(view: ReadView, node: Node, container: FailingContainer): Problem | null {
  const name = printable(container.name, NAME_LENGTH_MAX)
  const host = nodeName(node)
  const subject = { type: 'container', name, id: `${node.id}/${name}` } as const
  switch (container.condition) {
    case ContainerCondition.CONTAINER_RESTARTING: {
      const error = printable(container.error, ERROR_LENGTH_MAX)
      return {
        kind: 'container_restarting',
        reportedBy: node.id,
        subject,
        causedBy: nodeFailure(node.id),
        cause: error ? `cannot start on ${host}: ${error}` : `keeps restarting on ${host}`,
        ...remedy(
          error ? `on ${host}, correct that cause` : onHost(host, step`on ${host}, see shoal logs ${name}`),
          onHost(host, step`to end the restarts: shoal stop ${name}`),
        ),
      }
    }
    case ContainerCondition.CONTAINER_UNHEALTHY:
      return {
        kind: 'container_unhealthy',
        reportedBy: node.id,
        subject,
        causedBy: nodeFailure(node.id),
        cause: `is unhealthy on ${host}`,
        ...remedy(onHost(host, step`on ${host}, see State.Health in shoal inspect ${name}`)),
      }
    case ContainerCondition.CONTAINER_PAUSED: {
      const task = view.get('task', container.taskId)
      if (task?.nodeId !== node.id || !isWanted(task) || stateOf(task) !== TaskState.TASK_RUNNING) return null
      return {
        kind: 'task_paused',
        subject: { type: 'service', name: task.serviceAnnotations?.name ?? task.serviceId, id: task.id },
        cause: `a task is paused on ${host}, so it answers no requests`,
        ...remedy(onHost(host, step`on ${host}: shoal unpause ${name}`)),
      }
    }
    default:
      return null
  }
}
