import type { ExplanationJson, TaskExplanationJson } from '../../common/api/explanation.js'
import { stringifyJson } from '../../common/exact-json.js'
import { printable } from '../../common/printable.js'
import { type Cli, type Command, Exit } from '../command.js'
import { quotedLog, taskLogExcerpt } from '../task-log.js'

/** For how many tasks the log is fetched. Replicas mostly fail alike, and `explain SERVICE.TASK` shows any other. */
const LOGS_MAX = 3

/** The fields of an explanation that the command prints. */
interface ExplainResponse extends Pick<ExplanationJson, 'Name' | 'Remarks'> {
  readonly Tasks: readonly ExplainedTask[]
}

interface ExplainedTask extends Pick<TaskExplanationJson, 'Name' | 'State' | 'Why' | 'ExitedTaskID'> {
  /** The last lines of the exited task's log, which this command adds. */
  Log?: string[]
  readonly Nodes: readonly Omit<TaskExplanationJson['Nodes'][number], 'NodeID'>[]
}

/** Splits `web` or `web.2`. Names of services have no dots. */
export function taskReference(reference: string): { service: string; task: string } {
  const dot = reference.indexOf('.')
  return dot < 0
    ? { service: reference, task: '' }
    : { service: reference.slice(0, dot), task: reference.slice(dot + 1) }
}

export function registerExplain(parent: Command, cli: Cli): void {
  parent
    .command('explain')
    .description('Explain the placement of tasks, or why they are not running')
    .argument('<service[.task]>')
    .option('--format <format>', "format output: 'json'")
    .action(async (reference: string, f: { format?: string }) => {
      if (f.format && f.format !== 'json') throw new Exit(1, `unknown format "${f.format}": use json`)
      const { service, task } = taskReference(reference)
      const api = await cli.api()
      const v = await api.get<ExplainResponse>(`/shoal/services/${encodeURIComponent(service)}/explain`, { task })
      await Promise.all(
        v.Tasks.filter((t) => t.ExitedTaskID)
          .slice(0, LOGS_MAX)
          .map(async (t) => {
            t.Log = await taskLogExcerpt(api, t.ExitedTaskID!)
          }),
      )
      cli.out(f.format ? `${stringifyJson(v)}\n` : explanation(v))
    })
}

/** Explains for each task which nodes fit and why, as lines for people. */
export function explanation(v: ExplainResponse): string {
  const lines = v.Remarks.map((r) => `${v.Name}: ${printable(r)}`)
  if (v.Tasks.length === 0) lines.push(`${v.Name} has no tasks`)
  const wide = Math.max(0, ...v.Tasks.flatMap((t) => t.Nodes.flatMap((n) => n.Filters.map((f) => f.Filter.length))))
  for (const t of v.Tasks) {
    lines.push(`${t.Name}${t.State ? ` (${t.State})` : ''}: ${printable(t.Why)}`, ...quotedLog(t.Log))
    for (const n of t.Nodes) {
      const load = `${n.TasksOfService} other task${n.TasksOfService === 1 ? '' : 's'} of ${v.Name}, ${n.Tasks} in total`
      const failing = n.IsFailing ? '; lowest priority: the service failed here five times in five minutes' : ''
      lines.push(`  ${n.Hostname}: ${n.Fits ? 'fits' : 'does not fit'}; ${load}${failing}`)
      for (const f of n.Filters) lines.push(`    ${f.Fits ? 'yes' : 'NO '} ${f.Filter.padEnd(wide)}  ${f.Numbers}`)
    }
  }
  return `${lines.join('\n')}\n`
}
