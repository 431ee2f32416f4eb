// The entries of the event buffer that changes lead to; pure.
import type { EventView, NodeView, ProblemView, ServiceView, TaskView } from '../protocol.js'
import type { Transition } from './object-table.js'

/** An entry before it gets its number. */
export interface NewEvent extends Omit<EventView, 'sequence'> {
  /** The start of a task. Many of them must not push the other entries out of the event buffer. */
  readonly isRoutine?: boolean
}

/** The names of the objects that tasks refer to. */
export interface Names {
  service(id: string): string
  node(id: string): string
}

type Text = readonly [severity: EventView['severity'], text: string]

/** More tasks of a service with the same event share one entry. */
const SINGLE_TASKS_MAX = 3

const UPDATE_TEXTS: Readonly<Record<string, Text>> = {
  updating: ['info', 'update started'],
  paused: ['error', 'update paused'],
  completed: ['info', 'update completed'],
  rollback_started: ['warning', 'rollback started'],
  rollback_paused: ['error', 'rollback paused'],
  rollback_completed: ['info', 'rollback completed'],
}

/** Their subject has an entry of its own for the same change. */
const REPORTED_KINDS: ReadonlySet<string> = new Set(['node_down'])

const entries = (subject: EventView['subject'], timeMs: number, texts: readonly (Text | false)[]): NewEvent[] =>
  texts.flatMap((t) => (t ? [{ timeMs, severity: t[0], subject, text: t[1], taskId: '' }] : []))

export function nodeEvents({ before, after }: Transition<NodeView>, timeMs: number): NewEvent[] {
  const subject = { type: 'node', name: (after ?? before)!.hostname }
  if (!after) return entries(subject, timeMs, [['warning', 'was removed from the swarm']])
  // A node is created before it has reported its host name.
  if (after.hostname === after.id) return []
  if (!before || before.hostname === before.id) return entries(subject, timeMs, [['info', 'joined the swarm']])
  return entries(subject, timeMs, [
    before.state !== after.state && after.state === 'down' && ['error', 'is down'],
    before.state === 'down' && after.state === 'ready' && ['info', 'is ready'],
    before.availability !== after.availability && ['info', `availability changed to ${after.availability}`],
    before.role !== after.role && ['info', after.role === 'manager' ? 'was promoted' : 'was demoted'],
    !before.isLeader && after.isLeader && ['info', 'became the leader'],
  ])
}

export function serviceEvents({ before, after }: Transition<ServiceView>, timeMs: number): NewEvent[] {
  const subject = { type: 'service', name: (after ?? before)!.name }
  if (!after) return entries(subject, timeMs, [['warning', 'was removed']])
  if (!before) return entries(subject, timeMs, [['info', 'was created']])
  return [
    ...entries(subject, timeMs, [
      before.replicas !== after.replicas && ['info', `scaled from ${before.replicas} to ${after.replicas}`],
      before.image !== after.image && ['info', `image changed to ${after.image}`],
    ]),
    ...(before.update?.state === after.update?.state && before.update?.startedMs === after.update?.startedMs
      ? []
      : updateEvents(after, timeMs)),
  ]
}

/** The entry for the present state of the service's update. */
export function updateEvents({ name, update }: ServiceView, timeMs: number): NewEvent[] {
  const known = UPDATE_TEXTS[update?.state ?? '']
  if (!update || !known) return []
  const [severity, text] = known
  return entries({ type: 'service', name }, timeMs, [[severity, (severity !== 'info' && update.message) || text]])
}

/** Starts and failures of tasks. Without `timeMs`, an entry has the time of its task's state. */
export function taskEvents(transitions: readonly Transition<TaskView>[], names: Names, timeMs?: number): NewEvent[] {
  const groups = new Map<string, TaskView[]>()
  for (const { before, after } of transitions) {
    if (!after || before?.state === after.state || !['running', 'failed', 'rejected'].includes(after.state)) continue
    // The first list has failures of any age.
    const minute = timeMs === undefined && after.state !== 'running' ? Math.floor(after.sinceMs / 60_000) : 0
    const key = `${after.serviceId} ${after.state} ${minute}`
    groups.getOrInsert(key, []).push(after)
  }
  const entry = (task: TaskView, count: number): NewEvent => {
    const isRoutine = task.state === 'running'
    const verb = isRoutine ? 'started' : task.state === 'failed' ? 'failed' : `${count > 1 ? 'were' : 'was'} rejected`
    const what =
      count > 1
        ? `${count} tasks ${verb}`
        : `task ${task.slot ? `${task.slot} ` : ''}${verb}${task.nodeId ? ` on ${names.node(task.nodeId)}` : ''}`
    return {
      timeMs: timeMs ?? task.sinceMs,
      severity: isRoutine ? 'info' : 'error',
      subject: { type: 'service', name: names.service(task.serviceId) },
      text: !isRoutine && task.error ? `${what}: ${task.error}` : what,
      taskId: task.id,
      isRoutine,
    }
  }
  return [...groups.values()].flatMap((tasks) =>
    tasks.length > SINGLE_TASKS_MAX
      ? entry(
          tasks.reduce((a, b) => (b.sinceMs > a.sinceMs ? b : a)),
          tasks.length,
        )
      : tasks.map((task) => entry(task, 1)),
  )
}

/** The problems that have begun and ended. Without `timeMs`, an entry has the time at which its problem began. */
export function problemEvents(
  before: readonly ProblemView[],
  after: readonly ProblemView[],
  timeMs?: number,
): NewEvent[] {
  const missingFrom = (others: readonly ProblemView[]): ((problem: ProblemView) => boolean) => {
    const ids = new Set(others.map((p) => p.id))
    return (p) => !ids.has(p.id) && (timeMs === undefined || !REPORTED_KINDS.has(p.kind))
  }
  const entry = ({ subject, sinceMs, taskId }: ProblemView, [severity, text]: Text): NewEvent => ({
    timeMs: timeMs ?? sinceMs,
    severity,
    subject,
    text,
    taskId,
  })
  return [
    ...before.filter(missingFrom(after)).map((p) => entry(p, ['info', `resolved: ${p.cause}`])),
    ...after.filter(missingFrom(before)).map((p) => entry(p, ['warning', p.cause])),
  ]
}
