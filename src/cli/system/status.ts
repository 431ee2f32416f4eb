import { setTimeout as sleep } from 'node:timers/promises'
import { stringifyJson } from '../../common/exact-json.js'
import { printable } from '../../common/printable.js'
import { type Api, ApiError, withOwnCommands } from '../api.js'
import { type Cli, type Command, Exit, jsonObjects } from '../command.js'
import { taskLogExcerpt } from '../task-log.js'
import type { ReportedProblem, StatusReport } from './status-report.js'
import { statusText } from './status-text.js'

/** The maximum number of problems for which the log of a task is fetched. */
const LOGS_MAX = 12
/** How long `--watch` waits before it connects again, in ms. */
const RECONNECT_MS = 1000
const CLEAR_SCREEN = '\x1b[H\x1b[2J'

/** The flags of `status` and `stack status`. */
export interface StatusFlags {
  readonly all?: boolean
  readonly json?: boolean
  readonly watch?: boolean
}

/** Adds the flags of `status` and `stack status`. */
export const statusFlags = (c: Command): Command =>
  c
    .option('-a, --all', 'do not shorten long lists on a terminal')
    .option('--json', 'print the status as JSON')
    .option('-w, --watch', 'print the status again whenever it changes')

export function registerStatus(parent: Command, cli: Cli): void {
  statusFlags(
    parent
      .command('status')
      .description('Show the status and problems of nodes and services; exits with status 1 if there is a problem'),
  ).action((f: StatusFlags) => showStatus(cli, f))
}

/** Prints the status of the swarm, or of one stack. @throws Exit 1 if there is a problem */
export async function showStatus(cli: Cli, f: StatusFlags, stack = ''): Promise<void> {
  const api = await cli.api()
  const logs = new TaskLogs(api)
  const render = async (given: StatusReport): Promise<string> => {
    const Problems = await logs.addTo(given.Problems.map((p) => ({ ...p, Cause: withOwnCommands(p.Cause) })))
    const report = { ...given, Problems }
    return f.json ? statusJson(report) : statusText(report, { showAll: f.all || !process.stdout.isTTY, stack })
  }
  const report = await api.get<StatusReport>('/shoal/status', { stack })
  if (stack && report.Swarm !== 'unavailable' && report.Services.length === 0)
    throw new Exit(1, `Nothing found in stack: ${printable(stack)}`)
  if (f.watch) return watch(cli, api, { stack, render, isJson: f.json ?? false })
  cli.out(await render(report))
  if (report.Problems.length > 0) throw new Exit(1)
}

/** Leaves out the values of environment variables, since the status is often logged or passed on. */
const withoutEnvValues = (key: string, value: unknown): unknown =>
  key === 'Env' && Array.isArray(value) ? value.map((entry: string) => `${entry.split('=', 1)[0]}=`) : value

/** Formats the status as JSON. */
export function statusJson({
  Nodes,
  Services,
  Problems,
  Volumes,
  ImageUpdates,
  ShortRetentions,
  Rehearsals,
}: StatusReport): string {
  const report = { Nodes, Services, Problems, Volumes, ImageUpdates, ShortRetentions, Rehearsals }
  return `${stringifyJson(report, withoutEnvValues)}\n`
}

/** Prints each new status until the command is interrupted, also across restarts of the daemon. */
async function watch(
  cli: Cli,
  api: Api,
  { stack, render, isJson }: { stack: string; render: (report: StatusReport) => Promise<string>; isJson: boolean },
): Promise<never> {
  const separator = (isFirst: boolean): string =>
    isJson ? '' : process.stdout.isTTY ? CLEAR_SCREEN : isFirst ? '' : '\n'
  let shown: string | null = null
  for (let isConnected = true; ; await sleep(RECONNECT_MS)) {
    try {
      const stream = await api.stream('GET', '/shoal/status', { query: { stack, watch: true } })
      for await (const line of jsonObjects(stream)) {
        const report = line as unknown as StatusReport & { readonly Error?: string }
        if (report.Error) throw new Exit(1, printable(report.Error))
        const text = await render(report)
        if (text !== shown || !isConnected) {
          cli.out(separator(shown === null), 'raw')
          cli.out(text)
        }
        shown = text
        isConnected = true
      }
    } catch (e) {
      // A daemon that starts or stops answers 503.
      if (e instanceof Exit || (e instanceof ApiError && e.status !== 0 && e.status !== 503)) throw e
    }
    if (isConnected) cli.err(`lost the connection to ${api.host}; reconnecting\n`)
    isConnected = false
  }
}

/** Fetches the last log lines of the tasks that problems name, once for each task. */
class TaskLogs {
  #lines = new Map<string, readonly string[]>()

  constructor(private readonly api: Api) {}

  async addTo(problems: readonly ReportedProblem[]): Promise<ReportedProblem[]> {
    const ids = problems.flatMap((p) => p.TaskID ?? []).slice(0, LOGS_MAX)
    const fetch = async (id: string) => [id, this.#lines.get(id) ?? (await taskLogExcerpt(this.api, id))] as const
    this.#lines = new Map(await Promise.all(ids.map(fetch)))
    return problems.map((p) => (this.#lines.has(p.TaskID ?? '') ? { ...p, Log: this.#lines.get(p.TaskID!) } : p))
  }
}
