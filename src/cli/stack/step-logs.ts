// The logs of the tasks that a deployment waits for, or has failed by.
import type { DeploymentJson, StepJson } from '../../common/api/deployment.js'
import type { TaskJson } from '../../common/api/task.js'
import type { TimelineJson } from '../../common/api/timeline.js'
import type { Clock } from '../../common/clock.js'
import { withDistinctErrors } from '../../common/log-excerpt.js'
import { printable } from '../../common/printable.js'
import { isToleratedError } from '../../common/rules/service-condition.js'
import type { Api } from '../api.js'
import { Poller } from '../polling.js'
import { printableExcerpt, quotedLog, taskLogExcerpt } from '../task-log.js'

/** How often the log of an awaited service is read, in ms. A deploy that ends sooner reads none. */
const READ_INTERVAL_MS = 10_000
/** The maximum number of awaited services, and of failed ones, whose logs are read. */
const SERVICES_MAX = 5
/** How long the list of a service's tasks or timeline entries may take, in ms. */
const LIST_TIMEOUT_MS = 3000
/** The maximum number of different errors that are shown for a service. */
const ERRORS_MAX = 3
/** The start of the line that ends the error of a deploy. */
const LOG_COMMAND_PREFIX = '\nFor the whole log: '

/** The log excerpt of a task that has exited. */
interface TaskExit {
  readonly taskId: string
  /** A time in the task's life, in ms since the epoch. */
  readonly timeMs: number
  readonly lines: readonly string[]
}

/** Appends text to the error of a deploy, but keeps the command that prints the log last. */
export function withNote(error: string, note: string): string {
  const at = error.lastIndexOf(LOG_COMMAND_PREFIX)
  return at < 0 ? error + note : error.slice(0, at) + note + error.slice(at)
}

/** Reads the logs during the deployment, since its rollback may remove the tasks. */
export class StepLogs {
  /** The last log lines, by service. */
  readonly #lines = new Map<string, readonly string[]>()
  /** The exits with different errors of each failed service, oldest first. */
  readonly #exits = new Map<string, readonly TaskExit[]>()
  readonly #failed = new Set<string>()
  /** The tasks whose exits have not counted, since another service was starting. */
  readonly #toleratedIds = new Set<string>()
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
    const sinceMs = Date.parse(CreatedAt ?? '')
    if (State === 'running' && nowMs - this.#readMs >= READ_INTERVAL_MS) {
      this.#readMs = nowMs
      const isAwaited = (step: StepJson): boolean => step.State === 'applied'
      names.push(
        ...Services.filter(isAwaited)
          .slice(0, SERVICES_MAX)
          .map((step) => step.Name),
      )
    }
    const tolerated = Services.filter(
      (step) => !this.#failed.has(step.Name) && isToleratedError(step.Condition?.LastError ?? ''),
    )
    for (const { Name } of tolerated.slice(0, SERVICES_MAX))
      for (const task of (await this.#tasksOf(Name)).filter(hasExited)) this.#toleratedIds.add(task.ID)
    await Promise.all(names.map((name) => this.#read(name, sinceMs)))
  }

  /**
   * Returns a service's last log line, or "" if none is known. A failed service's lines are not those of its rollback.
   */
  lastLine(service: string): string {
    return this.#failed.has(service) ? '' : (this.#lines.get(service)?.at(-1) ?? '')
  }

  /** The errors of the failed services and the command that prints their logs, to be appended to the deploy's error. */
  failureText(stack: string, { CreatedAt, Rehearsal, Services = [] }: DeploymentJson): string {
    const names = [...this.#failed].filter((name) => this.#exits.get(name)?.length || this.#lines.has(name))
    if (names.length === 0) return ''
    const lines = names.flatMap((name) => {
      const exits = this.#exits.get(name) ?? []
      if (exits.length === 0) return [`The log of ${printable(name)}:`, ...quotedLog(this.#lines.get(name))]
      return exits.flatMap(({ lines }, i) => [
        `The log of ${printable(name)}${exits.length === 1 ? '' : i === 0 ? ' at its first exit' : ' at a later exit'}:`,
        ...quotedLog(lines),
      ])
    })
    // Only the timeline has the lines of a rehearsal's copy, and of a service that the rollback has removed.
    const isRemoved =
      Boolean(Rehearsal?.CopyError) || Services.some(({ Name, Action }) => Action === 'remove' && names.includes(Name))
    const command = isRemoved
      ? `shoal timeline --logs --stack ${stack}${CreatedAt ? ` --since ${CreatedAt.replace(/\.\d+/, '')}` : ''}`
      : names.length === 1
        ? `shoal service logs ${printable(names[0]!)}`
        : `shoal stack logs ${stack}`
    return `\n${lines.join('\n')}${LOG_COMMAND_PREFIX}${command}`
  }

  #poller(): Poller {
    return new Poller(this.api, () => {}, this.clock, LIST_TIMEOUT_MS)
  }

  #tasksOf(service: string): Promise<TaskJson[]> {
    // The service may be gone. The deploy's result does not depend on its log.
    return this.#poller()
      .get<TaskJson[]>('/tasks', { filters: { service: [service] } })
      .catch(() => [])
  }

  async #read(service: string, sinceMs: number): Promise<void> {
    const tasks = await this.#tasksOf(service)
    if (this.#failed.has(service)) {
      const [listed, kept] = await Promise.all([
        this.#listedExits(
          tasks.filter(({ ID }) => !this.#toleratedIds.has(ID)),
          sinceMs,
        ),
        keptExits(this.#poller(), service, sinceMs),
      ])
      const skipped = new Set([...this.#toleratedIds, ...listed.map(({ taskId }) => taskId)])
      const exits = [...listed, ...kept.filter(({ taskId }) => !skipped.has(taskId))]
      const distinct = withDistinctErrors(
        exits.sort((a, b) => a.timeMs - b.timeMs),
        ({ lines }) => lines,
      )
      this.#exits.set(
        service,
        distinct.filter((_, i) => i < ERRORS_MAX - 1 || i === distinct.length - 1),
      )
      if (distinct.length > 0) return
    }
    const task = relevantTask(tasks, sinceMs)
    const lines = task ? await taskLogExcerpt(this.api, task.ID) : []
    if (lines.length > 0) this.#lines.set(service, lines)
  }

  /** Reads the first exits and the last one among the deployment's tasks. */
  async #listedExits(tasks: readonly TaskJson[], sinceMs: number): Promise<TaskExit[]> {
    const exited = tasks
      .filter((task) => task.Status.ContainerStatus && hasExited(task) && createdMs(task) >= sinceMs)
      .sort((a, b) => createdMs(a) - createdMs(b))
      .filter((_, i, all) => i < ERRORS_MAX - 1 || i === all.length - 1)
    const exits = await Promise.all(
      exited.map(async (task) => ({
        taskId: task.ID,
        timeMs: createdMs(task),
        lines: await taskLogExcerpt(this.api, task.ID),
      })),
    )
    return exits.filter(({ lines }) => lines.length > 0)
  }
}

/** Reads the exits that the timeline keeps, since the task history may no longer have the first one. */
async function keptExits(poller: Poller, service: string, sinceMs: number): Promise<TaskExit[]> {
  const query = { service, kind: 'task', logs: '1', since: String(Math.floor(sinceMs / 1000)) }
  // The deploy's result does not depend on the timeline.
  const timeline = await poller.get<TimelineJson>('/shoal/timeline', query).catch(() => null)
  return (timeline?.Entries ?? [])
    .flatMap(({ EarlierLogs = [], TaskID, Log = [] }) => [...EarlierLogs, { TaskID, Log }])
    .map(({ TaskID, Log }) => ({
      taskId: TaskID,
      timeMs: Date.parse(Log.at(-1)?.Time ?? ''),
      lines: printableExcerpt(Log.map(({ Text }) => Text)),
    }))
    .filter(({ timeMs, lines }) => timeMs >= sinceMs && lines.length > 0)
}

const createdMs = (task: TaskJson): number => Date.parse(task.CreatedAt ?? '')

const hasExited = ({ Status }: TaskJson): boolean => Status.State === 'failed' || Status.State === 'complete'

/** Returns the services that the lines of an error name. */
const servicesIn = (error: string): string[] => [...error.matchAll(/^service (\S+): /gm)].map(([, name]) => name!)

/** Chooses the task whose log explains a wait or a failure. Earlier tasks count only if they have not become ready. */
function relevantTask(tasks: readonly TaskJson[], sinceMs: number): TaskJson | undefined {
  const started = tasks.filter((task) => task.Status.ContainerStatus).sort((a, b) => createdMs(b) - createdMs(a))
  const own = started.filter((task) => createdMs(task) >= sinceMs)
  return (
    own.find(hasExited) ??
    started.find(
      ({ Status, DesiredState }) => DesiredState === 'running' && (Status.NotReady || Status.State === 'starting'),
    ) ??
    own.at(-1)
  )
}
