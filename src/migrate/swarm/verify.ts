// Waits until services run and answer, in either engine.
import type { MigrationModules } from './contract.js'
import { type EngineApi, poll } from './engine-api.js'
import { isRunning, type Service, type Task } from './objects.js'
import { MONITOR_MS } from './options.js'
import type { Endpoint, ServiceRecord } from './progress.js'

/**
 * Resolves when each service has as many running tasks as before the switch, the same ports answer, and the same tasks
 * have kept running for the monitor period. The result is the wall time at which that period began.
 *
 * @throws unavailable `timedOut`, with a line for each service
 */
export async function verifyServices(
  modules: MigrationModules,
  api: EngineApi,
  records: readonly ServiceRecord[],
  timeoutMs: number,
): Promise<number> {
  const { clock } = modules
  const expected = records.filter((record) => record.runningTasks > 0)
  let stable = { taskIds: new Set<string>(), sinceMs: Number.POSITIVE_INFINITY, wallMs: clock.now() }
  const check = async (): Promise<string | null> => {
    const [services, tasks] = await Promise.all([api.get<Service[]>('/services'), api.get<Task[]>('/tasks')])
    const tasksOf = ({ name }: ServiceRecord): Task[] => {
      const id = services.find(({ Spec }) => Spec.Name === name)?.ID
      return tasks.filter((task) => task.ServiceID === id)
    }
    const obstacles = await Promise.all(expected.map((record) => obstacleOf(modules, record, tasksOf(record))))
    const lines = obstacles.filter((line) => line !== null)
    if (lines.length > 0) {
      stable = { ...stable, sinceMs: Number.POSITIVE_INFINITY }
      return lines.join('\n')
    }
    const taskIds = new Set(
      expected
        .flatMap(tasksOf)
        .filter(isRunning)
        .map(({ ID }) => ID),
    )
    const ended = tasks.filter((task) => stable.taskIds.has(task.ID) && !taskIds.has(task.ID))
    if (stable.sinceMs > clock.monotonic() || ended.length > 0)
      stable = { taskIds, sinceMs: clock.monotonic(), wallMs: clock.now() }
    return clock.monotonic() - stable.sinceMs >= MONITOR_MS ? null : 'tasks do not keep running'
  }
  if (expected.length > 0) await poll(clock, check, timeoutMs + MONITOR_MS)
  return stable.wallMs
}

async function obstacleOf(modules: MigrationModules, record: ServiceRecord, tasks: Task[]): Promise<string | null> {
  const running = tasks.filter(isRunning).length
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
