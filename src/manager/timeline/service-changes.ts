// Describes what a change of a deployment, service or task means for the timeline. Pure.
import {
  type Deployment,
  DeploymentState,
  JobResult,
  type Service,
  type Task,
  TaskEndReason,
  TaskMoveState,
  TaskState,
  UpdateState,
} from '#proto'
import type { TimelineSeverity } from '../../common/api/timeline.js'
import { isRevised } from '../deploys/index.js'
import {
  desiredReplicas,
  endReason,
  equal,
  errorOf,
  isLostNode,
  isRunning,
  isTerminal,
  isWanted,
  stateOf,
} from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { bindDataPaths, hasRun } from '../volume-model/index.js'
import { type Change, namedNode, serviceSubject } from './occurrence.js'

const DEPLOYMENT_STATES: Readonly<Record<DeploymentState, readonly [string, TimelineSeverity]>> = {
  [DeploymentState.DEPLOYMENT_RUNNING]: ['started', 'info'],
  [DeploymentState.DEPLOYMENT_ROLLING_BACK]: ['failed, and is being rolled back', 'warning'],
  [DeploymentState.DEPLOYMENT_SUCCEEDED]: ['succeeded', 'info'],
  [DeploymentState.DEPLOYMENT_FAILED]: ['failed', 'warning'],
  [DeploymentState.DEPLOYMENT_ROLLED_BACK]: ['was rolled back', 'warning'],
  [DeploymentState.DEPLOYMENT_ROLLBACK_FAILED]: ['could not be rolled back', 'warning'],
  [DeploymentState.DEPLOYMENT_SUPERSEDED]: ['was superseded', 'info'],
  [DeploymentState.DEPLOYMENT_CANCELLED]: ['was cancelled', 'info'],
}

export function* deploymentChanges(old: Deployment | null, deployment: Deployment): Iterable<Change> {
  const { id, stack, state, author, options, dataRestore } = deployment
  if (old?.state === state) return
  const [outcome, severity] = DEPLOYMENT_STATES[state] ?? ['has changed', 'info']
  const what = options?.rollbackTo
    ? `${options.rollbackCause && 'automatic '}rollback to revision ${options.rollbackTo}`
    : dataRestore
      ? 'restore'
      : 'deploy'
  const error = deployment.rollbackError || deployment.error
  const message = `${what} ${outcome}${error && `: ${error}`}`
  yield {
    kind: 'deploy',
    severity,
    subjectType: 'stack',
    subjectName: stack,
    stack,
    author,
    message,
    repeatKey: `${id} ${state}`,
  }
}

/** An update that is paused is a problem, and is recorded as one. */
const UPDATE_STATES: Readonly<Partial<Record<UpdateState, string>>> = {
  [UpdateState.UPDATE_COMPLETED]: 'update completed',
  [UpdateState.ROLLBACK_COMPLETED]: 'rollback completed',
}

const RUN_RESULTS: Readonly<Partial<Record<JobResult, string>>> = {
  [JobResult.RUN_FAILED]: 'a run failed',
  [JobResult.RUN_SKIPPED]: 'a run was skipped, since the previous one had not ended',
  [JobResult.RUN_MISSED]: 'a run was missed',
}

export function* serviceChanges(old: Service | null, service: Service): Iterable<Change> {
  const subject = serviceSubject(service)
  const deployed = (message: string): Change => ({
    ...subject,
    kind: 'deploy',
    author: service.author,
    message,
    repeatKey: String(service.meta?.version?.index),
  })
  const changed = (message: string, severity: TimelineSeverity = 'info'): Change => ({
    ...subject,
    kind: 'service',
    message,
    severity,
  })
  if (!old) return yield deployed(`was created with the image ${imageOf(service)}`)
  if (service.pendingDelete) return yield* old.pendingDelete ? [] : [deployed('was removed')]

  const { state = UpdateState.UPDATE_NONE, message = '' } = service.updateStatus ?? {}
  const isNewState = state !== old.updateStatus?.state
  const isSameSpec = equal(old.spec, service.spec)
  // The service's author is still that of the update that has failed.
  if (!isSameSpec && isNewState && state >= UpdateState.ROLLBACK_STARTED)
    yield {
      ...deployed(`was rolled back (${differences(old, service)})${message && `: ${message}`}`),
      author: '',
      severity: 'warning',
    }
  else if (!isSameSpec && isRevised(old.spec!, service.spec!))
    yield deployed(`was updated: ${differences(old, service)}`)
  else if (old.spec?.task?.forceUpdate !== service.spec?.task?.forceUpdate) yield changed('was restarted')
  const update = isNewState && UPDATE_STATES[state]
  if (update) yield changed(update)

  const [from, to] = [desiredReplicas(old), desiredReplicas(service)]
  if (from !== to) yield changed(`was scaled from ${from} to ${to}${isSameSpec ? ' by the autoscaler' : ''}`)
  if (haltText(old) !== haltText(service)) yield changed(haltText(service))
  const addresses = addressChanges(old, service)
  if (addresses !== '') yield changed(addresses)
  for (const run of service.jobStatus?.runs ?? []) {
    const text = RUN_RESULTS[run.result]
    if (text && !old.jobStatus?.runs.some((known) => equal(known, run))) yield changed(text, 'warning')
  }
}

/** Returns what a successful run of an address job has changed, such as "withdrew 203.0.113.7"; "" for nothing. */
function addressChanges(old: Service, service: Service): string {
  const before = old.addressJob?.publishedAddresses ?? []
  const after = service.addressJob?.publishedAddresses ?? before
  const added = after.filter((address) => !before.includes(address)).join(', ')
  const removed = before.filter((address) => !after.includes(address)).join(', ')
  return [added && `published ${added}`, removed && `withdrew ${removed}`].filter(Boolean).join(', and ')
}

const haltText = ({ halt }: Service): string =>
  halt?.all ? 'was stopped' : halt?.places.length ? `was stopped in the slots ${halt.places.join(', ')}` : 'was started'

const imageOf = ({ spec }: Service): string => (spec?.task?.container?.image ?? '').replace(/(sha256:\w{12})\w+/, '$1')

/** Names the fields that differ. Their values can have passwords, so only the image's is shown. */
function differences(old: Service, service: Service): string {
  const [before, after] = [fieldsOf(old), fieldsOf(service)]
  const names = Object.keys(after).filter((name) => !equal(before[name], after[name]))
  const details: Readonly<Record<string, string>> = {
    image: ` ${imageOf(service)}`,
    env: ` (${changedVariables(old, service).join(', ') || 'order'})`,
  }
  const text = (name: string): string => name.replace(/[A-Z]/g, (c) => ` ${c.toLowerCase()}`) + (details[name] ?? '')
  return names.map(text).join(', ') || 'specification'
}

function changedVariables(old: Service, service: Service): string[] {
  const [before, after] = [new Set(old.spec?.task?.container?.env), new Set(service.spec?.task?.container?.env)]
  const changed = [...before, ...after].filter((variable) => before.has(variable) !== after.has(variable))
  return [...new Set(changed.map((variable) => variable.split('=')[0]!))]
}

function fieldsOf({ spec }: Service): Readonly<Record<string, unknown>> {
  const { task, annotations, endpoint, schedule, update, rollback } = spec!
  return {
    ...task?.container,
    ...task,
    ...{ container: null, pullOptions: null, forceUpdate: null },
    ...{
      serviceLabels: annotations?.labels,
      ports: endpoint,
      schedule,
      updateConfig: update,
      rollbackConfig: rollback,
    },
  }
}

export function* taskChanges(view: ReadView, old: Task, task: Task): Iterable<Change> {
  yield* bindDataLeftBehind(view, old, task)
  const failure = failureOf(view, old, task)
  const { move } = task
  const hasMoved =
    move?.state !== old.move?.state &&
    (move?.state === TaskMoveState.TASK_MOVE_COMPLETED || move?.state === TaskMoveState.TASK_MOVE_FAILED)
  const service = (failure || hasMoved) && view.get('service', task.serviceId)
  if (!service) return
  const subject = serviceSubject(service)
  if (failure) {
    const nodes = task.nodeId ? [namedNode(view, task.nodeId)] : []
    const hasLog = isTerminal(task) && stateOf(task) !== TaskState.TASK_REJECTED
    // Errors often name the task or its container.
    const repeatKey = failure.replace(/(\.\d+\.)?[0-9a-z]{25,}/g, '')
    yield {
      ...subject,
      kind: 'task',
      severity: 'warning',
      message: failure,
      nodes,
      repeatKey,
      ...(hasLog && { failedTask: task }),
    }
  }
  if (hasMoved) {
    const [from, to] = [namedNode(view, move.fromNodeId), namedNode(view, move.toNodeId)]
    const route = `from ${from.name} to ${to.name}`
    const message = move.error ? `a task could not be moved ${route}: ${move.error}` : `a task was moved ${route}`
    yield { ...subject, kind: 'move', severity: move.error ? 'warning' : 'info', message, nodes: [from, to] }
  }
}

/** The entry for a task that starts on another node than the one with the data of its bind mounts. */
function* bindDataLeftBehind(view: ReadView, old: Task, task: Task): Iterable<Change> {
  const { nodeId, lastNodeId } = task
  if (nodeId === '' || lastNodeId === '' || nodeId === lastNodeId || hasRun(old) || !hasRun(task)) return
  const earlier = view.tasksOfSlot(task.serviceId, task.slot).filter((t) => t.nodeId === lastNodeId)
  const paths = bindDataPaths(task.spec).filter(
    (path) => earlier.length === 0 || earlier.some(({ spec }) => bindDataPaths(spec).includes(path)),
  )
  const service = view.get('service', task.serviceId)
  if (!service || paths.length === 0) return
  const from = namedNode(view, lastNodeId)
  const to = namedNode(view, nodeId)
  const mounts = `bind mount${paths.length > 1 ? 's' : ''} ${paths.join(', ')}`
  yield {
    ...serviceSubject(service),
    kind: 'move',
    severity: 'warning',
    message: `a task started on ${to.name}, and the data of its ${mounts} stayed on ${from.name}`,
    nodes: [from, to],
  }
}

/** Describes a task's failure, or returns null unless the task has just ended in a way that nobody asked for. */
function failureOf(view: ReadView, old: Task, task: Task): string | null {
  if (isTerminal(old)) return null
  if (!isTerminal(task))
    return isRunning(old) && !isWanted(task) && isLostNode(view.get('node', task.nodeId))
      ? 'a task was lost with its node'
      : null
  if (hasTimedOut(view, task)) return 'a task was stopped: its run took longer than shoal.job.timeout'
  const reason = endReason(task)
  if (!isWanted(old) || reason === TaskEndReason.END_STOPPED) return null
  if (stateOf(task) === TaskState.TASK_COMPLETE) return task.jobIteration ? null : 'a task exited with status 0'
  const verb =
    reason === TaskEndReason.END_REJECTED
      ? 'was rejected'
      : reason === TaskEndReason.END_EVICTED
        ? 'was evicted'
        : 'failed'
  return `a task ${verb}: ${errorOf(task).replace(/^task: /, '') || task.status!.message}`
}

function hasTimedOut(view: ReadView, task: Task): boolean {
  const status = task.jobIteration && view.get('service', task.serviceId)?.jobStatus
  if (!status || stateOf(task) === TaskState.TASK_COMPLETE) return false
  const runs = [...status.runs, { iteration: status.jobIteration, timedOut: status.timedOut }]
  return runs.some(({ iteration, timedOut }) => timedOut && iteration === task.jobIteration!.index)
}
