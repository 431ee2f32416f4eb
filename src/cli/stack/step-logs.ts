// The last lines of the tasks that a deployment waits for, or has failed by.
import type { DeploymentJson, StepJson } from '../../common/api/deployment.js'
import type { TaskJson } from '../../common/api/task.js'
import type { Clock } from '../../common/clock.js'
import { printable } from '../../common/printable.js'
import type { Api } from '../api.js'
import { Poller } from '../polling.js'
import { lastLogLines, quotedLog } from '../task-log.js'

/** How often the log of an awaited service is read, in ms. A deploy that ends sooner reads none. */
const READ_INTERVAL_MS = 10_000
/** The maximum number of awaited services, and of failed ones, whose logs are read. */
const SERVICES_MAX = 5
/** How long the list of a service's tasks may take, in ms. */
const LIST_TIMEOUT_MS = 3000

/** Reads the logs during the deployment, since its rollback may remove the tasks. */
export class StepLogs {
  /** The last log lines, by service. */
  readonly #lines = new Map<string, readonly string[]>()
  readonly #failed = new Set<string>()
  #failedOnCopy: string[] = []
  #readMs: number | null = null

  constructor(
    private readonly api: Pick<Api, 'get' | 'stream'>,
    private readonly clock: Clock,
  ) {}

  /** Reads the logs that are due. Call it with each poll. It never rejects. */
  async update({ State, Error: error, CreatedAt, Services = [], Rehearsal }: DeploymentJson): Promise<void> {
    const nowMs = this.clock.monotonic()
    this.#readMs ??= nowMs
    // Once a rollback has begun, the steps are its own, and only the error names the services that have failed.
    const failed = [
      ...Services.filter((step) => step.State === 'failed').map((step) => step.Name),
      ...servicesIn(`${Rehearsal?.CopyError ?? ''}\n${error}`),
    ]
    // A failure on the copy no longer counts once the present revision has had it too.
    if (Rehearsal?.CopyError === '') for (const name of this.#failedOnCopy.splice(0)) this.#failed.delete(name)
    else if (Rehearsal) this.#failedOnCopy = servicesIn(Rehearsal.CopyError)
    const names = [...new Set(failed)].slice(0, SERVICES_MAX).filter((name) => !this.#failed.has(name))
    for (const name of names) this.#failed.add(name)
    if (State === 'running' && nowMs - this.#readMs >= READ_INTERVAL_MS) {
      this.#readMs = nowMs
      const isAwaited = (step: StepJson): boolean => step.State === 'applied'
      names.push(
        ...Services.filter(isAwaited)
          .slice(0, SERVICES_MAX)
          .map((step) => step.Name),
      )
    }
    await Promise.all(names.map((name) => this.#read(name, Date.parse(CreatedAt ?? ''))))
  }

  /**
   * Returns a service's last log line, or "" if none is known. A failed service's lines are not those of its rollback.
   */
  lastLine(service: string): string {
    return this.#failed.has(service) ? '' : (this.#lines.get(service)?.at(-1) ?? '')
  }

  /** The lines of the failed services, to be appended to the error. */
  failureText(): string {
    return [...this.#failed]
      .filter((name) => this.#lines.has(name))
      .flatMap((name) => [`The last lines of ${printable(name)}:`, ...quotedLog(this.#lines.get(name))])
      .map((line) => `\n${line}`)
      .join('')
  }

  async #read(service: string, sinceMs: number): Promise<void> {
    const poller = new Poller(this.api, () => {}, this.clock, LIST_TIMEOUT_MS)
    // The service may be gone. The deploy's result does not depend on its log.
    const tasks = await poller.get<TaskJson[]>('/tasks', { filters: { service: [service] } }).catch(() => [])
    const task = relevantTask(tasks, sinceMs)
    const lines = task ? await lastLogLines(this.api, task.ID) : []
    if (lines.length > 0) this.#lines.set(service, lines)
  }
}

/** Returns the services that the lines of an error name. */
const servicesIn = (error: string): string[] => [...error.matchAll(/^service (\S+): /gm)].map(([, name]) => name!)

/** Chooses the task whose log explains a wait or a failure. Earlier tasks count only if they have not become ready. */
function relevantTask(tasks: readonly TaskJson[], sinceMs: number): TaskJson | undefined {
  const createdMs = (task: TaskJson): number => Date.parse(task.CreatedAt ?? '')
  const started = tasks.filter((task) => task.Status.ContainerStatus).sort((a, b) => createdMs(b) - createdMs(a))
  const own = started.filter((task) => createdMs(task) >= sinceMs)
  return (
    own.find(({ Status }) => Status.State === 'failed' || Status.State === 'complete') ??
    started.find(
      ({ Status, DesiredState }) => DesiredState === 'running' && (Status.NotReady || Status.State === 'starting'),
    ) ??
    own.at(-1)
  )
}
