// What the views derive from nodes, services and tasks. Pure.
import type { NodeView, ProblemView, ServiceView, TaskView } from '../../protocol.js'
import { type Cluster, hasLostQuorum } from './cluster.js'

export type Tone = 'ok' | 'progress' | 'warning' | 'error' | 'neutral'

export interface Status {
  readonly tone: Tone
  readonly label: string
}

const FAILED_STATES = new Set(['failed', 'rejected'])
const ENDED_STATES = new Set([...FAILED_STATES, 'complete', 'shutdown', 'remove', 'orphaned'])
const WANTED_STATES = new Set(['ready', 'running', 'complete'])

export const hasFailed = (task: TaskView): boolean => FAILED_STATES.has(task.state)
export const hasEnded = (task: TaskView): boolean => ENDED_STATES.has(task.state)
/** Whether the task runs or is on its way there. */
export const isActive = (task: TaskView): boolean => WANTED_STATES.has(task.desiredState) && !hasEnded(task)
export const isRunning = (task: MarkedTask): boolean => task.state === 'running' && isActive(task) && !task.isNodeDown

/** What a task and its replacements have in common. */
export const slotOf = (task: TaskView): string => `${task.serviceId}.${task.slot || task.nodeId}`

export function taskName(cluster: Cluster, task: TaskView): string {
  const service = cluster.services.get(task.serviceId)?.name ?? task.serviceId.slice(0, 12)
  return task.slot ? `${service}.${task.slot}` : service
}

export const compareNames: (a: string, b: string) => number = new Intl.Collator('en', { numeric: true }).compare

/** Managers first, then by hostname. */
export const sortedNodes = (cluster: Cluster): NodeView[] =>
  [...cluster.nodes.values()].sort((a, b) => compareNames(a.role, b.role) || compareNames(a.hostname, b.hostname))

/**
 * The tasks without their history: the active ones, those that are still stopping on a node that is up, and the last
 * failure of each slot in which nothing runs. That failure stands for a replacement that waits for the restart delay.
 */
export function currentTasks({ tasks, nodes }: Cluster): TaskView[] {
  const isStopping = (t: TaskView): boolean => t.state === 'running' && nodes.get(t.nodeId)?.state === 'ready'
  return [...Map.groupBy(tasks.values(), slotOf).values()].flatMap((slot) => {
    const present = slot.filter((t) => isActive(t) || isStopping(t))
    if (present.some((t) => t.state === 'running' && isActive(t))) return present
    const last = slot.filter(hasEnded).sort((a, b) => b.sinceMs - a.sinceMs)[0]
    return last && hasFailed(last) ? [last, ...present.filter((t) => t.desiredState !== 'ready')] : present
  })
}

/** A task after `withProblemsApplied`. */
type MarkedTask = TaskView & { readonly isInCrashLoop?: true; readonly isNodeDown?: true }
/** A node after `withProblemsApplied`. */
type MarkedNode = NodeView & { readonly problemLabel?: string }

/** The labels of the problems that keep a ready node from doing its work, by kind. The first that applies is shown. */
const NODE_PROBLEM_LABELS = { disk_unwritable: 'disk unwritable', manager_unreachable: 'unreachable' }

function markedNodes(cluster: Cluster): Map<string, MarkedNode> {
  const problems = new Set(cluster.problems.map(({ kind, subject }) => `${kind}/${subject.name}`))
  const hasQuorum = !hasLostQuorum(cluster)
  const nodes = new Map<string, MarkedNode>(cluster.nodes)
  for (const [id, node] of cluster.nodes) {
    const problemLabel = Object.entries(NODE_PROBLEM_LABELS).find(([kind]) =>
      problems.has(`${kind}/${node.hostname}`),
    )?.[1]
    if (problemLabel) nodes.set(id, { ...node, problemLabel })
    if (node.isLeader && !hasQuorum) nodes.set(id, { ...nodes.get(id)!, isLeader: false })
  }
  return nodes
}

/**
 * The cluster without what its problems contradict: a leader while there is no quorum, healthy nodes that cannot work, and
 * healthy tasks in a crash loop or on a node that is down.
 */
export function withProblemsApplied(cluster: Cluster): Cluster {
  const nodes = markedNodes(cluster)
  const looping = new Set(cluster.problems.flatMap(({ kind, subject }) => (kind === 'crash_loop' ? subject.name : [])))
  const down = new Set([...nodes.values()].flatMap(({ id, state }) => (state === 'down' ? id : [])))
  if (looping.size + down.size === 0) return { ...cluster, nodes }
  const own = [...cluster.tasks.values()].filter((t) => looping.has(cluster.services.get(t.serviceId)?.name ?? ''))
  const slots = new Set(own.filter((t) => hasFailed(t) || t.state === 'complete').map(slotOf))
  const tasks = new Map<string, MarkedTask>(cluster.tasks)
  for (const task of own) if (slots.has(slotOf(task))) tasks.set(task.id, { ...task, isInCrashLoop: true })
  for (const task of tasks.values()) if (down.has(task.nodeId)) tasks.set(task.id, { ...task, isNodeDown: true })
  return { ...cluster, nodes, tasks }
}

export function taskStatus(task: MarkedTask): Status {
  if (hasFailed(task)) return { tone: 'error', label: task.state }
  if (hasEnded(task)) return { tone: 'neutral', label: task.state }
  if (!isActive(task)) return { tone: 'neutral', label: 'stopping' }
  if (task.isNodeDown) return { tone: 'error', label: 'node down' }
  if (task.isInCrashLoop) return { tone: 'error', label: 'crash loop' }
  if (task.state === 'running') return { tone: 'ok', label: 'running' }
  return { tone: task.error ? 'warning' : 'progress', label: task.state }
}

export function nodeStatus(node: MarkedNode): Status {
  if (node.state !== 'ready') return { tone: node.state === 'down' ? 'error' : 'warning', label: node.state }
  if (node.problemLabel) return { tone: 'error', label: node.problemLabel }
  if (node.availability === 'active') return { tone: 'ok', label: 'ready' }
  return { tone: 'warning', label: node.availability === 'drain' ? 'drained' : 'paused' }
}

export interface ServiceStatus extends Status {
  readonly running: number
  readonly desired: number
  /** The running tasks that have the present specification. */
  readonly upToDate: number
  /** Whether an update or a rollback has begun and not completed. */
  readonly isRollingOut: boolean
}

const ROLLOUTS: Readonly<Record<string, Status>> = {
  updating: { tone: 'progress', label: 'updating' },
  paused: { tone: 'error', label: 'update paused' },
  rollback_started: { tone: 'progress', label: 'rolling back' },
  rollback_paused: { tone: 'error', label: 'rollback paused' },
}

/** By the reason of a service's condition. For other reasons, the status says how many of its tasks run. */
const CONDITION_STATUSES: Readonly<Record<string, Status>> = {
  monitoring: { tone: 'progress', label: 'monitoring' },
  completed: { tone: 'neutral', label: 'complete' },
  stopped: { tone: 'neutral', label: 'stopped' },
  unschedulable: { tone: 'error', label: 'unschedulable' },
  volume_in_use: { tone: 'error', label: 'volume in use' },
  port_closed: { tone: 'error', label: 'port closed' },
  no_response: { tone: 'error', label: 'no response' },
  task_failed: { tone: 'error', label: 'failed' },
  crash_loop: { tone: 'error', label: 'crash loop' },
}

/** The kinds of problems that are a service's status, whatever its tasks do at the moment. */
const PROBLEM_STATUSES: Readonly<Record<string, Status>> = {
  crash_loop: { tone: 'error', label: 'crash loop' },
  update_blocked: { tone: 'warning', label: 'update blocked' },
  job_failed: { tone: 'error', label: 'last run failed' },
}

/** @param tasks those of the service, with their history */
export function serviceStatus(
  service: ServiceView,
  tasks: readonly TaskView[],
  problems: readonly ProblemView[] = [],
): ServiceStatus {
  const isJob = service.mode.endsWith('-job')
  const {
    serving: running,
    running: upToDate,
    desired,
  } = (isJob ? null : service.condition) ?? countTasks(service, tasks)
  const rollout = ROLLOUTS[service.update?.state ?? '']
  const ofTasks =
    rollout ??
    CONDITION_STATUSES[service.condition?.reason ?? ''] ??
    (isJob ? jobStatus(tasks) : replicaStatus(running, desired))
  const own = problems.filter(({ subject }) => subject.type === 'service' && subject.name === service.name)
  const status = rollout?.tone === 'error' ? rollout : withProblems(ofTasks, own)
  return { ...status, running, desired, upToDate, isRollingOut: rollout !== undefined }
}

/** For an engine without conditions, and for jobs, whose condition counts completions. */
function countTasks(
  service: ServiceView,
  tasks: readonly TaskView[],
): Record<'desired' | 'serving' | 'running', number> {
  const serving = tasks.filter(isRunning)
  const desired = service.replicas ?? new Set(tasks.filter(isActive).map(slotOf)).size
  return { desired, serving: serving.length, running: serving.filter((t) => t.isUpToDate).length }
}

function withProblems(status: Status, problems: readonly ProblemView[]): Status {
  const named = Object.keys(PROBLEM_STATUSES).find((kind) => problems.some((problem) => problem.kind === kind))
  if (named) return PROBLEM_STATUSES[named]!
  return status.tone === 'ok' && problems.length > 0 ? { tone: 'warning', label: 'has problems' } : status
}

function replicaStatus(running: number, desired: number): Status {
  if (desired === 0) return { tone: 'neutral', label: 'stopped' }
  if (running >= desired) return { tone: 'ok', label: 'running' }
  return running === 0 ? { tone: 'error', label: 'not running' } : { tone: 'warning', label: 'degraded' }
}

function jobStatus(tasks: readonly TaskView[]): Status {
  if (tasks.some(isActive)) return { tone: 'progress', label: 'running' }
  const last = tasks.toSorted((a, b) => b.sinceMs - a.sinceMs)[0]
  if (!last) return { tone: 'neutral', label: 'not started' }
  return { tone: hasFailed(last) ? 'error' : 'neutral', label: last.state }
}
