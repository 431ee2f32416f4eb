import { pipeline } from 'node:stream/promises'
import { demux } from '../../common/api/engine-client.js'
import { LOG_SEARCH_PATH, type LogLineJson } from '../../common/api/log-search.js'
import type { NodeJson } from '../../common/api/node.js'
import type { ServiceJson } from '../../common/api/service.js'
import type { TaskJson } from '../../common/api/task.js'
import { NODE_NAME_ATTRIBUTE, TASK_NAME_ATTRIBUTE } from '../../common/api/timeline.js'
import { logLines } from '../../common/log-lines.js'
import { printable } from '../../common/printable.js'
import type { Api } from '../api.js'
import type { Cli, Command } from '../command.js'
import { isSearch, prefixAligner, printSearch, type SearchFlags, withSearchFlags } from '../container/log-search.js'
import { timestamp } from '../container/session.js'

const TASK = 'com.docker.swarm.task.id'
const NODE = 'com.docker.swarm.node.id'

interface LogFlags extends SearchFlags {
  readonly details?: boolean
  readonly resolve: boolean
  readonly taskIds: boolean
  readonly trunc: boolean
  readonly raw?: boolean
}

/** `service logs` prints the lines of all tasks, each with the task and node that wrote it. */
export function registerServiceLogs(parent: Command, cli: Cli): void {
  withSearchFlags(parent.command('logs'))
    .description('Fetch the logs of a service or task')
    .argument('<service>')
    .option('--details', 'show extra details provided to logs')
    .option('-f, --follow', 'follow log output')
    .option('--no-resolve', 'do not map IDs to names')
    .option('--no-task-ids', 'do not include task IDs')
    .option('--no-trunc', "don't truncate output")
    .option('--raw', 'do not format logs')
    .option('--since <time>', 'show logs since a timestamp or relative time (e.g. "42m")')
    .option('-n, --tail <lines>', 'number of lines to show from the end of the logs', 'all')
    .option('-t, --timestamps', 'show timestamps')
    .action(async (name: string, f: LogFlags) => {
      if (isSearch(f))
        return printSearch(cli, f, {
          path: LOG_SEARCH_PATH,
          query: { service: name, details: f.details },
          format: searchFormat(f),
        })
      const api = await cli.api()
      const found = await api
        .get<ServiceJson>(`/services/${encodeURIComponent(name)}`)
        .catch((e: { status?: number }) => {
          if (e.status !== 404) throw e
          return null
        })
      const task = found ? null : await api.get<TaskJson>(`/tasks/${encodeURIComponent(name)}`)
      const stream = await api.stream('GET', found ? `/services/${found.ID}/logs` : `/tasks/${task!.ID}/logs`, {
        query: {
          stdout: true,
          stderr: true,
          follow: f.follow ?? false,
          since: timestamp(f.since),
          tail: f.tail,
          deleted: true,
          timestamps: f.timestamps ?? false,
          details: !f.raw || (f.details ?? false),
        },
      })
      const container = (found?.Spec.TaskTemplate ?? task?.Spec)?.ContainerSpec
      const isTty = container?.TTY === true
      if (f.raw)
        return isTty ? pipeline(stream, process.stdout, { end: false }) : demux(stream, process.stdout, process.stderr)
      const nodes = new Map<string, string>()
      const tasks = new Map<string, string>()
      // The width of the longest name that a task can have now, since docker aligns the lines.
      let width = found ? await nameWidth(api, found, f.resolve) : 0
      const label = async (attributes: Record<string, string>): Promise<string> => {
        const id = attributes[TASK] ?? ''
        if (!tasks.has(id)) {
          const t = await api.get<TaskJson>(`/tasks/${id}`).catch(() => null)
          const service = found?.Spec.Name ?? (t ? await serviceName(api, t.ServiceID) : '')
          const name = t ? `${service}.${t.Slot ? t.Slot : t.NodeID}` : attributes[TASK_NAME_ATTRIBUTE]
          tasks.set(id, (f.resolve && name) || id)
        }
        const node = attributes[NODE] ?? ''
        if (f.resolve && !nodes.has(node)) {
          const n = await api.get<NodeJson>(`/nodes/${node}`).catch(() => null)
          nodes.set(node, n?.Description?.Hostname ?? attributes[NODE_NAME_ATTRIBUTE] ?? node)
        }
        const name = tasks.get(id)!
        width = Math.max(width, name.length)
        const task = f.taskIds && f.resolve ? `.${f.trunc ? id.slice(0, 12) : id}` : ''
        const text = `${name}${task}@${f.resolve ? (nodes.get(node) ?? node) : node}`
        return `${text}${' '.repeat(width - name.length)}`
      }
      for await (const { isStderr, line } of logLines(stream, isTty)) {
        // With --details a line is "[TIME ]ATTRIBUTES TEXT", where the attributes are URL-encoded pairs.
        const parts = line.split(' ')
        const time = f.timestamps ? `${parts.shift()} ` : ''
        const attributes = Object.fromEntries(
          (parts.shift() ?? '').split(',').map((p) => p.split('=').map(decodeURIComponent) as [string, string]),
        )
        const text = parts.join(' ')
        const extra = Object.entries(attributes)
          .filter(([k]) => !k.startsWith('com.docker.swarm.'))
          .map(([k, v]) => `${k}=${v}`)
          .join(',')
        const out = isStderr ? cli.err : cli.out
        const prefix = `${time}${await label(attributes)}    | ${f.details && extra ? `${extra} ` : ''}`
        out(`${printable(prefix)}${text}\n`, 'raw')
      }
    })
}

/** Formats the lines of a search like the others. */
function searchFormat(f: LogFlags): (line: LogLineJson) => string {
  const align = prefixAligner()
  return ({ Text, Partial, TaskID, TaskName, NodeID, Hostname, Attributes = {} }) => {
    const pairs = Object.entries(Attributes).map(([key, value]) => `${key}=${value}`)
    const details = pairs.length > 0 ? `${printable(pairs.sort().join(','))} ` : ''
    // With a pattern, the next piece of a long line may not follow.
    if (f.raw) return `${details}${Text}${Partial && !f.grep ? '' : '\n'}`
    const id = f.taskIds ? `.${f.trunc ? TaskID.slice(0, 12) : TaskID}` : ''
    const name = f.resolve ? `${TaskName}${id}@${Hostname}` : `${TaskID}@${NodeID}`
    return `${align(name)}    | ${details}${Text.replace(/\r$/, '')}\n`
  }
}

async function nameWidth(api: Api, s: ServiceJson, resolve: boolean): Promise<number> {
  if (!resolve) return 0
  const slots = s.Spec.Mode.Replicated?.Replicas ?? s.Spec.Mode.ReplicatedJob?.TotalCompletions
  if (slots !== undefined) return `${s.Spec.Name}.${slots}`.length
  const nodes = await api.get<NodeJson[]>('/nodes')
  return Math.max(0, ...nodes.map((n) => `${s.Spec.Name}.${n.ID}`.length))
}

async function serviceName(api: Api, id: string): Promise<string> {
  try {
    return (await api.get<ServiceJson>(`/services/${id}`)).Spec.Name
  } catch (e) {
    if ((e as { status?: number }).status !== 404) throw e
    return id // the service is gone, but its task can still be read
  }
}
