import { LOG_SEARCH_PATH } from '../../common/api/log-search.js'
import type { NodeJson } from '../../common/api/node.js'
import { NODE_NAME_ATTRIBUTE, TASK_NAME_ATTRIBUTE } from '../../common/api/timeline.js'
import { logLines } from '../../common/log-lines.js'
import { printable } from '../../common/printable.js'
import type { Service, Task } from '../../compose/stack/index.js'
import { type Api, ApiError } from '../api.js'
import { type Cli, Exit } from '../command.js'
import { isSearch, prefixAligner, printSearch, type SearchFlags } from '../container/log-search.js'
import { timestamp } from '../container/session.js'
import { splitLogLine } from '../task-log.js'
import { stackNotFound, stackPath } from './history.js'
import { stackFilter } from './queries.js'

/** How many tasks' prefixes are cached while logs are followed. */
const PREFIXES_MAX = 10_000

/** The flags of `stack logs`. */
export type LogFlags = SearchFlags

/** Prints the lines of all tasks of a stack in the order of their times, each with its task and node. */
export async function printStackLogs(cli: Cli, stack: string, f: LogFlags): Promise<void> {
  if (!/^(\d+|all)$/.test(f.tail)) throw new Exit(1, `invalid --tail ${JSON.stringify(f.tail)}: use a number or "all"`)
  if (isSearch(f)) {
    const align = prefixAligner()
    return printSearch(cli, f, {
      path: LOG_SEARCH_PATH,
      query: { stack },
      format: ({ TaskName, NodeID, Hostname, Text }) =>
        `${align(`${TaskName.replace(`.${NodeID}`, '')}@${Hostname}`)} | ${Text.replace(/\r$/, '')}\n`,
    })
  }
  const api = await cli.api()
  const query = { stdout: true, stderr: true, details: true, timestamps: true, follow: f.follow, tail: f.tail }
  const services = await api.get<Service[]>('/services', { filters: stackFilter(stack) })
  const stream = await api
    .stream('GET', `${stackPath(stack)}/logs`, { query: { ...query, deleted: true, since: timestamp(f.since) } })
    .catch((e: unknown) => {
      if (!(e instanceof ApiError) || e.status !== 404) throw e
      if (process.stderr.isTTY) cli.err('For the lines of a removed stack, add --kept.\n')
      throw stackNotFound(stack, e)
    })
  const prefixes = new TaskPrefixes(api, services)
  for await (const { isStderr, line } of logLines(stream, false)) {
    const { time, attributes, text } = splitLogLine(line)
    const prefix = await prefixes.of(attributes)
    const out = isStderr ? cli.err : cli.out
    out(`${f.timestamps ? `${time} ` : ''}${prefix} | ${text}\n`, 'raw')
  }
}

/** Names tasks as "shop_web.1@m1", padded to the longest so far. */
class TaskPrefixes {
  readonly #prefixes = new Map<string, string>()
  readonly #services: Map<string, string>
  readonly #hostnames = new Map<string, string>()
  #nameWidth: number
  #width = 0

  constructor(
    private readonly api: Api,
    services: readonly Service[],
  ) {
    this.#services = new Map(services.map((s) => [s.ID, s.Spec.Name]))
    this.#nameWidth = Math.max(
      0,
      ...services.map(({ Spec }) => `${Spec.Name}.${Spec.Mode.Replicated?.Replicas ?? 1}`.length),
    )
  }

  async of(attributes: URLSearchParams): Promise<string> {
    const [taskId = '', serviceId = '', nodeId = ''] = ['task', 'service', 'node'].map(
      (kind) => attributes.get(`com.docker.swarm.${kind}.id`) ?? '',
    )
    if (!this.#prefixes.has(taskId)) {
      if (this.#prefixes.size >= PREFIXES_MAX) this.#prefixes.clear()
      const slot =
        (await this.#get<Task>(`/tasks/${taskId}`))?.Slot ??
        /\.(\d+)$/.exec(attributes.get(TASK_NAME_ATTRIBUTE) ?? '')?.[1]
      if (!this.#services.has(serviceId))
        this.#services.set(serviceId, (await this.#get<Service>(`/services/${serviceId}`))?.Spec.Name ?? serviceId)
      if (!this.#hostnames.has(nodeId)) {
        const node = await this.#get<NodeJson>(`/nodes/${nodeId}`)
        this.#hostnames.set(
          nodeId,
          printable(node?.Description?.Hostname ?? attributes.get(NODE_NAME_ATTRIBUTE) ?? nodeId),
        )
      }
      const hostname = this.#hostnames.get(nodeId)!
      const name = `${this.#services.get(serviceId)}${slot ? `.${slot}` : ''}`
      this.#nameWidth = Math.max(this.#nameWidth, name.length)
      this.#width = Math.max(this.#width, this.#nameWidth + 1 + hostname.length)
      this.#prefixes.set(taskId, `${name}@${hostname}`)
    }
    return this.#prefixes.get(taskId)!.padEnd(this.#width)
  }

  /** Null if the object is gone, as a task can be while its last lines arrive. */
  #get<T>(path: string): Promise<T | null> {
    return this.api.get<T>(path).catch(() => null)
  }
}
