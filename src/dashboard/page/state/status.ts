// What the views derive from nodes, services and tasks. Pure.
import type { NodeView, ServiceView, TaskView } from '../../protocol.js'
import type { Cluster } from './cluster.js'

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
export const isRunning = (task: TaskView): boolean => task.state === 'running' && isActive(task)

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

export function groupBy<T>(items: Iterable<T>, keyOf: (item: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>()
  for (const item of items) {
    const group = groups.get(keyOf(item))
    if (group) group.push(item)
    else groups.set(keyOf(item), [item])
  }
  return groups
}

/**
 * The tasks without their history: the active ones, those that are still stopping on a node that is up, and the last
 * failure of each slot in which nothing runs. That failure stands for a replacement that waits for the restart delay.
 */
export function currentTasks({ tasks, nodes }: Cluster): TaskView[] {
  const isStopping = (t: TaskView): boolean => t.state === 'running' && nodes.get(t.nodeId)?.state === 'ready'
  return [...groupBy(tasks.values(), slotOf).values()].flatMap((slot) => {
    const present = slot.filter((t) => isActive(t) || isStopping(t))
    if (present.some(isRunning)) return present
    const last = slot.filter(hasEnded).sort((a, b) => b.sinceMs - a.sinceMs)[0]
    return last && hasFailed(last) ? [last, ...present.filter((t) => t.desiredState !== 'ready')] : present
  })
}

export function taskStatus(task: TaskView): Status {
  if (hasFailed(task)) return { tone: 'error', label: task.state }
  if (hasEnded(task)) return { tone: 'neutral', label: task.state }
  if (!isActive(task)) return { tone: 'neutral', label: 'stopping' }
  if (task.state === 'running') return { tone: 'ok', label: 'running' }
  return { tone: task.error ? 'warning' : 'progress', label: task.state }
}

export function nodeStatus(node: NodeView): Status {
  if (node.state !== 'ready') return { tone: node.state === 'down' ? 'error' : 'warning', label: node.state }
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

/** @param tasks those of the service, with their history */
export function serviceStatus(service: ServiceView, tasks: readonly TaskView[]): ServiceStatus {
  const runningTasks = tasks.filter(isRunning)
  const running = runningTasks.length
  const desired = service.replicas ?? new Set(tasks.filter(isActive).map(slotOf)).size
  const rollout = ROLLOUTS[service.update?.state ?? '']
  const status = rollout ?? (service.mode.endsWith('-job') ? jobStatus(tasks) : replicaStatus(running, desired))
  const upToDate = runningTasks.filter((t) => t.isUpToDate).length
  return { ...status, running, desired, upToDate, isRollingOut: rollout !== undefined }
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
