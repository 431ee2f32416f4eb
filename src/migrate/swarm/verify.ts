// Waits until services run and answer, in either engine.
import type { Engine, MigrationModules } from './contract.js'
import { EngineApi, poll } from './engine-api.js'
import { isRunning, type Service, type Task } from './objects.js'
import { MONITOR_MS } from './options.js'
import type { Endpoint, ServiceRecord } from './progress.js'

export interface VerifyOptions {
  /** How long tasks may take to run. Their monitor period is added. */
  readonly timeoutMs: number
  readonly beforeCheck?: () => Promise<void>
}

/**
 * Resolves when each service has as many stable tasks as ran before the switch, and the same ports answer. Shoal's
 * managers decide which tasks are stable. Docker has no such condition, so its tasks have to be seen running for
 * `MONITOR_MS`. The result is the wall time since which the tasks run.
 *
 * @throws unavailable `timedOut`, with a line for each service
 */
export async function verifyServices(
  modules: MigrationModules,
  engine: Engine,
  records: readonly ServiceRecord[],
  { timeoutMs, beforeCheck }: VerifyOptions,
): Promise<number> {
  const { clock } = modules
  const api = new EngineApi(modules.local, engine)
  const expected = records.filter((record) => record.runningTasks > 0)
  const firstSeenMs = new Map<string, number>()
  const hasKeptRunning = ({ ID }: Task): boolean =>
    clock.monotonic() - firstSeenMs.getOrInsertComputed(ID, () => clock.monotonic()) >= MONITOR_MS
  let sinceMs: number | null = null
  const check = async (): Promise<string | null> => {
    await beforeCheck?.()
    const path = engine === 'shoal' ? '/services?condition=1' : '/services'
    const [services, all] = await Promise.all([api.get<Service[]>(path), api.get<Task[]>('/tasks')])
    const states = expected.map((record): ServiceState => {
      const { ID, Condition } = services.find(({ Spec }) => Spec.Name === record.name) ?? {}
      const tasks = all.filter((task) => task.ServiceID === ID)
      if (Condition) return { record, tasks, running: Condition.Running, stable: Condition.Stable }
      const running = tasks.filter(isRunning)
      return { record, tasks, running: running.length, stable: running.filter(hasKeptRunning).length }
    })
    const lines = (await Promise.all(states.map((state) => obstacleOf(modules, state)))).filter((line) => line !== null)
    sinceMs = lines.length > 0 ? null : (sinceMs ?? clock.now())
    const unstable = states.filter(({ record, stable }) => stable < record.runningTasks)
    return (
      lines.join('\n') ||
      unstable.map(({ record }) => `service ${record.name}: tasks do not keep running`).join('\n') ||
      null
    )
  }
  const monitorsMs =
    engine === 'shoal' ? expected.map(({ imported }) => Number(imported?.spec.UpdateConfig?.Monitor ?? 0) / 1e6) : []
  if (expected.length > 0) await poll(clock, check, timeoutMs + Math.max(MONITOR_MS, ...monitorsMs))
  return sinceMs ?? clock.now()
}

interface ServiceState {
  readonly record: ServiceRecord
  readonly tasks: Task[]
  readonly running: number
  readonly stable: number
}

async function obstacleOf(modules: MigrationModules, { record, tasks, running }: ServiceState): Promise<string | null> {
  if (running < record.runningTasks) {
    const newestFirst = tasks.sort((a, b) => Date.parse(b.CreatedAt) - Date.parse(a.CreatedAt))
    const error = newestFirst.find((task) => task.Status.Err)?.Status.Err
    return `service ${record.name}: ${running} of ${record.runningTasks} tasks run${error ? `: ${error}` : ''}`
  }
  const open = await answering(modules, record.endpoints)
  const closed = record.endpoints.find((endpoint) => !open.includes(endpoint))
  return closed ? `service ${record.name}: port ${closed.port} of ${closed.address} does not answer` : null
}

/** Those of the endpoints that accept a TCP connection from this host. */
export async function answering(modules: MigrationModules, endpoints: readonly Endpoint[]): Promise<Endpoint[]> {
  const answers = await Promise.all(endpoints.map(({ address, port }) => modules.local.probeTcp(address, port)))
  return endpoints.filter((_, i) => answers[i])
}
