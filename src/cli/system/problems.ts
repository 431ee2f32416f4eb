import { RECOVERY_MAX_MS } from '../../common/crash-loop.js'
import { type Cause, TaskHistory, type TaskState } from './task-history.js'

export type { TaskState }

/** A problem of a swarm, found in what its API reports. */
export interface Problem {
  readonly kind: 'swarm' | 'node' | 'service' | 'container'
  readonly name: string
  readonly message: string
  readonly isCrashLoop?: true
  /** The task whose container shows the problem. */
  readonly taskId?: string
  /** The last lines of that task's log. */
  readonly log?: readonly string[]
}

/** The fields of a node from which its state is judged. */
export interface NodeState {
  readonly ID: string
  readonly Spec: { readonly Name?: string; readonly Availability: string }
  readonly Description: { readonly Hostname: string }
  readonly Status: { readonly State: string; readonly Message?: string }
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability: string; readonly Addr: string }
}

/** The fields of a service from which its state is judged. */
export interface ServiceState {
  readonly ID: string
  readonly Spec: {
    readonly Name: string
    readonly Mode: {
      readonly ReplicatedJob?: { readonly TotalCompletions?: number } | null
      readonly GlobalJob?: object | null
    }
    readonly Schedule?: { readonly TimeZone?: string }
  }
  readonly ServiceStatus?: {
    readonly RunningTasks: number
    readonly DesiredTasks: number
    readonly CompletedTasks?: number
  }
  readonly UpdateStatus?: { readonly State: string; readonly Message: string }
  readonly Halt?: { readonly All: boolean; readonly Places: readonly string[] }
  readonly JobStatus?: {
    readonly NextExecution?: string
    readonly Runs?: readonly { readonly Result: string; readonly Due?: string }[]
  }
}

/** The name by which users know a node. */
export const nodeName = (n: NodeState): string => n.Spec.Name || n.Description.Hostname || n.ID

/** Whether the service runs to completion. */
export const isJob = ({ Spec }: ServiceState): boolean => Boolean(Spec.Mode.ReplicatedJob || Spec.Mode.GlobalJob)

/** Whether an operator has stopped the whole service. */
export const isFullyStopped = (s: ServiceState): boolean => s.Halt?.All === true

/** What a task waits for in each state before it runs. */
const BEFORE_START: ReadonlyMap<string, string> = new Map([
  ['new', 'waiting for IP addresses'],
  ['pending', 'waiting for the scheduler'],
  ['assigned', 'waiting for the node to accept the task'],
  ['accepted', 'waiting for secrets or configs'],
  ['preparing', 'pulling the image and creating the container'],
  ['ready', 'waiting for the restart delay, or for the previous task to stop'],
  ['starting', 'waiting for the container to start and pass its health check'],
])

const isPaused = (s: ServiceState): boolean => /paused$/.test(s.UpdateStatus?.State ?? '')

/**
 * The services whose earlier tasks may explain a problem: those that lack tasks, whose update is paused, or that have
 * a task young enough to be part of a crash loop. `tasks` are those that should run.
 */
export function needHistory(
  services: readonly ServiceState[],
  tasks: readonly TaskState[],
  nowMs: number,
): ServiceState[] {
  const isSettled = ({ Status }: TaskState): boolean =>
    Status.State === 'complete' ||
    (Status.State === 'running' && nowMs - Date.parse(Status.Timestamp ?? '') > RECOVERY_MAX_MS)
  const unsettled = new Set(tasks.filter((t) => !isSettled(t)).map((t) => t.ServiceID))
  const isShort = ({ ServiceStatus: s }: ServiceState): boolean => (s?.RunningTasks ?? 0) < (s?.DesiredTasks ?? 0)
  return services.filter((s) => isShort(s) || isPaused(s) || unsettled.has(s.ID))
}

/**
 * `tasks` are those that should run or have completed; `ended`, those that were replaced, of the services that
 * `needHistory` names. `nowMs` is the manager's time.
 */
export function findProblems(
  warnings: readonly string[],
  nodes: readonly NodeState[],
  services: readonly ServiceState[],
  tasks: readonly TaskState[],
  ended: readonly TaskState[] = [],
  nowMs = 0,
): Problem[] {
  const names = new Map(nodes.map((n) => [n.ID, nodeName(n)]))
  // A task that ended between the two requests is in both lists.
  const current = new Set(tasks.flatMap((t) => t.ID ?? []))
  const earlier = ended.filter((t) => !current.has(t.ID ?? ''))
  const ofService = (s: ServiceState): Problem[] => {
    const of = (all: readonly TaskState[]): TaskState[] => all.filter((t) => t.ServiceID === s.ID)
    const own = of(tasks)
    const history = new TaskHistory([...of(earlier), ...own], {
      isJob: isJob(s),
      nowMs,
      nodeName: (id) => names.get(id),
    })
    return serviceProblems(s, own, history)
  }
  return [
    ...warnings.map((w): Problem => ({ kind: 'swarm', name: '', message: w.replace(/^WARNING: /, '') })),
    ...nodes.flatMap((n) => nodeProblems(n, tasks)),
    ...services.flatMap(ofService),
  ]
}

function nodeProblems(n: NodeState, tasks: readonly TaskState[]): Problem[] {
  const problem = (message: string): Problem => ({ kind: 'node', name: nodeName(n), message })
  const held = tasks.filter((t) => t.NodeID === n.ID && t.Status.State === 'running').length
  return [
    ...(n.Status.State === 'ready'
      ? []
      : [
          problem(
            `is ${n.Status.State}${n.Status.Message ? `: ${n.Status.Message}` : ''}${held > 0 ? `; ${held} of its tasks have no replacement` : ''}`,
          ),
        ]),
    ...(n.ManagerStatus && n.ManagerStatus.Reachability === 'unreachable'
      ? [problem(`the other managers cannot reach it at ${n.ManagerStatus.Addr}`)]
      : []),
  ]
}

function serviceProblems(s: ServiceState, tasks: readonly TaskState[], history: TaskHistory): Problem[] {
  const found: Problem[] = []
  const problem = (message: string, { task, isCrashLoop }: Partial<Cause> = {}): Problem => {
    const taskId = task?.Status.ContainerStatus?.ContainerID ? task.ID : undefined
    const isNew = taskId !== undefined && !found.some((other) => other.taskId === taskId)
    return {
      kind: 'service',
      name: s.Spec.Name,
      message,
      ...(isCrashLoop && { isCrashLoop }),
      ...(isNew && { taskId }),
    }
  }
  if (s.UpdateStatus && isPaused(s)) {
    const { Message } = s.UpdateStatus
    const failure = /failure/.test(Message) ? history.lastFailure() : null
    const isNamed = !failure || Message.includes(failure.task?.Status.Err ?? '')
    found.push(problem(isNamed ? Message : `${Message}; ${failure.text}`, failure ?? {}))
  }
  if (isFullyStopped(s)) return found
  if (s.UpdateStatus?.Message.includes('; blocked: ')) found.push(problem(s.UpdateStatus.Message))
  const { RunningTasks: running = 0, DesiredTasks = 0 } = s.ServiceStatus ?? {}
  const wanted = DesiredTasks - (s.Halt?.Places.length ?? 0)
  const lastRun = s.JobStatus?.Runs?.findLast((r) => r.Result !== 'running')
  if (lastRun && ['failed', 'missed'].includes(lastRun.Result))
    found.push(
      problem(
        `its last run ${lastRun.Result === 'missed' ? 'was missed' : 'failed'}: see shoal service runs ${s.Spec.Name}`,
      ),
    )
  const waiting = tasks.filter((t) => t.Status.State !== 'running' && t.Status.State !== 'complete')
  const blocked = mostFrequent(waiting.flatMap((t) => (BEFORE_START.has(t.Status.State) && t.Status.Err) || []))
  const loop = history.crashLoop()
  // A job may run for any time, so only what keeps it from running is a problem.
  const isShort = isJob(s) ? waiting.some((t) => t.Status.Err) : running < wanted
  if (isShort) {
    const cause = blocked ? { text: blocked } : (loop ?? history.lastExit() ?? { text: progress(waiting) })
    found.push(problem(`${running} of ${wanted} tasks run: ${cause.text}`, cause))
  }
  if (loop && (!isShort || blocked)) found.push(problem(loop.text, loop))
  return found
}

/** What tasks that have not failed are doing. */
function progress(waiting: readonly TaskState[]): string {
  const state = mostFrequent(waiting.map((t) => t.Status.State))
  return state === '' ? 'the missing tasks are being created' : (BEFORE_START.get(state) ?? `a task is ${state}`)
}

function mostFrequent(texts: readonly string[]): string {
  const counts = new Map<string, number>()
  for (const t of texts) counts.set(t, (counts.get(t) ?? 0) + 1)
  return [...counts].sort((a, b) => b[1] - a[1])[0]?.[0] ?? ''
}
