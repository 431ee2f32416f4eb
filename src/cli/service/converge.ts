import type { Api } from '../api.js'
import { type Cli, Exit } from '../command.js'
import type { TaskJson } from '../task-rows.js'
import type { ServiceJson } from './index.js'
import { localTime } from './runs.js'

const POLL_MS = 200
const VERIFY_MS = 5000

/**
 * Waits, as docker does, until all wanted tasks of the newest specification have run for five seconds, or until a job
 * is complete. If the update was paused or rolled back, the command ends with its message and status 1.
 */
export async function waitForConvergence(api: Api, cli: Cli, id: string, quiet: boolean): Promise<void> {
  let shown = ''
  const printOnce = (line: string): void => {
    if (!quiet && line !== shown) cli.out(`${line}\n`)
    shown = line
  }
  let stableSince: number | null = null
  let reported = ''
  for (;;) {
    const s = await api.get<ServiceJson>(`/services/${id}`)
    const next = s.JobStatus?.NextExecution
    if (next && !s.JobStatus?.Runs?.some((r) => r.Result === 'running')) {
      const zone = s.Spec.Schedule?.TimeZone || 'UTC'
      return printOnce(`runs next at ${localTime(next, zone)} ${zone}`)
    }
    const state = s.UpdateStatus?.State
    if (state === 'paused' || state === 'rollback_paused')
      throw new Exit(1, `service ${state === 'paused' ? 'update' : 'rollback'} paused: ${s.UpdateStatus!.Message}`)
    const tasks = await api.get<TaskJson[]>('/tasks', { filters: { service: [id], '_up-to-date': ['true'] } })
    const { done, wanted, of } = progress(s, tasks)
    printOnce(`overall progress: ${done} out of ${wanted} ${of}`)
    const message = s.UpdateStatus?.Message ?? ''
    if (message !== reported && message.includes('; blocked: ')) cli.err(`${message}\n`)
    reported = message
    const updating = state === 'updating' || state === 'rollback_started'
    if (done >= wanted && !updating) {
      if (s.Spec.Mode.ReplicatedJob || s.Spec.Mode.GlobalJob) {
        printOnce('verify: job complete')
        return
      }
      stableSince ??= performance.now()
      if (performance.now() - stableSince >= VERIFY_MS) {
        printOnce(`verify: Service ${id} converged`)
        if (state === 'rollback_completed') throw new Exit(1, `service rolled back: ${s.UpdateStatus!.Message}`)
        return
      }
    } else stableSince = null
    await new Promise((resolve) => setTimeout(resolve, POLL_MS))
  }
}

function progress(s: ServiceJson, tasks: readonly TaskJson[]): { done: number; wanted: number; of: string } {
  const m = s.Spec.Mode
  if (m.ReplicatedJob || m.GlobalJob) {
    const done = tasks.filter((t) => t.Status.State === 'complete').length
    return {
      done,
      wanted: m.ReplicatedJob
        ? m.ReplicatedJob.TotalCompletions
        : Math.max(new Set(tasks.map((t) => t.NodeID)).size, 1),
      of: 'complete',
    }
  }
  const wanted = tasks.filter((t) => t.DesiredState === 'running' || t.DesiredState === 'ready')
  const running = wanted.filter((t) => t.DesiredState === 'running' && t.Status.State === 'running').length
  const halted = s.Halt?.All ? Number.POSITIVE_INFINITY : (s.Halt?.Places.length ?? 0)
  const all = m.Replicated
    ? Math.max(m.Replicated.Replicas - halted, 0)
    : halted > 0
      ? wanted.length
      : Math.max(wanted.length, 1)
  return { done: running, wanted: all, of: 'tasks' }
}
