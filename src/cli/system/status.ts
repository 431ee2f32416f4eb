import { printable } from '../../common/printable.js'
import { type Api, withOwnCommands } from '../api.js'
import { type Cli, type Command, Exit } from '../command.js'
import { formatList } from '../format/table.js'
import { localTime } from '../service/runs.js'
import { lastLogLines, quotedLog } from '../task-log.js'
import {
  findProblems,
  isFullyStopped,
  isJob,
  type NodeState,
  needHistory,
  nodeName,
  type Problem,
  type ServiceState,
  type TaskState,
} from './problems.js'

/** On a terminal, a list with more rows than `ROWS_MAX` is cut to `ROWS_CUT`, so that a large swarm fits on one screen. */
const ROWS_MAX = 30
const ROWS_CUT = 12
/** For how many problems the log of a task is fetched. */
const LOGS_MAX = 12
/** How many services a request's filter may name. With more, the URL would get too long. */
const FILTER_MAX = 50

/** What the column STATE shows of an update. One that has completed says nothing about the service now. */
const UPDATE_STATES: Readonly<Record<string, string>> = {
  updating: 'updating',
  paused: 'update paused',
  rollback_started: 'rolling back',
  rollback_paused: 'rollback paused',
}

interface Info {
  readonly Name: string
  readonly SystemTime: string
  readonly Warnings?: readonly string[] | null
  readonly Swarm: {
    readonly LocalNodeState: string
    readonly ControlAvailable: boolean
    readonly Error: string
    readonly RemoteManagers: readonly { readonly Addr: string }[] | null
  }
}

interface Status {
  readonly Nodes: readonly NodeState[]
  readonly Services: readonly ServiceState[]
  readonly Tasks: readonly TaskState[]
  readonly Wrong: readonly Problem[]
  /** The first line of the output. */
  readonly summary: string
}

export function registerStatus(parent: Command, cli: Cli): void {
  parent
    .command('status')
    .description('Show the status and problems of nodes and services; exits with status 1 if there is a problem')
    .option('-a, --all', 'do not shorten long lists on a terminal')
    .option('--json', 'print the status as JSON')
    .action(async (f: { all?: boolean; json?: boolean }) => {
      const api = await cli.api()
      const info = await api.get<Info>('/info')
      const status =
        info.Swarm.LocalNodeState === 'inactive' ? await hostStatus(api, info) : await swarmStatus(api, info)
      const { summary, Tasks, ...shown } = status
      cli.out(f.json ? `${JSON.stringify(shown)}\n` : statusText(status, f.all || !process.stdout.isTTY))
      if (status.Wrong.length > 0) throw new Exit(1)
    })
}

async function swarmStatus(api: Api, info: Info): Promise<Status> {
  const { Swarm } = info
  const lost = (message: string): Status => ({
    ...{ Nodes: [], Services: [], Tasks: [], summary: `${info.Name} cannot reach the swarm` },
    Wrong: [{ kind: 'swarm', name: '', message: withOwnCommands(message) }],
  })
  if (Swarm.LocalNodeState !== 'active') return lost(Swarm.Error || `this node is ${Swarm.LocalNodeState}`)
  if (!Swarm.ControlAvailable) {
    const managers = (Swarm.RemoteManagers ?? []).map((r) => r.Addr).join(', ')
    // A healthy worker has no cluster state, which is not a problem.
    if (!Swarm.Error) throw new Exit(1, `${info.Name} is a worker; run this on a manager: ${managers}`)
  }
  if (Swarm.Error) return lost(Swarm.Error)
  const [Nodes, Services, Tasks] = await Promise.all([
    api.get<NodeState[]>('/nodes'),
    api.get<ServiceState[]>('/services', { status: true }),
    api.get<TaskState[]>('/tasks', { filters: { 'desired-state': ['running', 'ready', 'complete'] } }),
  ])
  const nowMs = Date.parse(info.SystemTime)
  const ended = await endedTasks(api, needHistory(Services, Tasks, nowMs))
  const warnings = (info.Warnings ?? []).filter((w) => /swarm/i.test(w))
  const managers = Nodes.filter((n) => n.ManagerStatus)
  const leader = managers.find((n) => n.ManagerStatus!.Leader)
  const count = (n: number, what: string): string => `${n} ${what}${n === 1 ? '' : 's'}`
  const running = Tasks.filter((t) => t.Status.State === 'running').length
  return {
    ...{ Nodes, Services, Tasks },
    Wrong: await withLogs(api, findProblems(warnings, Nodes, Services, Tasks, ended, nowMs)),
    summary: `${count(Nodes.length, 'node')}, ${count(managers.length, 'manager')}${leader ? ` (leader: ${nodeName(leader)})` : ''}, ${count(Services.length, 'service')}, ${count(running, 'running task')}`,
  }
}

/** The tasks that were replaced, at least those of `services`. */
async function endedTasks(api: Api, services: readonly ServiceState[]): Promise<TaskState[]> {
  if (services.length === 0) return []
  const list = (filter: object = {}): Promise<TaskState[]> =>
    api.get<TaskState[]>('/tasks', { filters: { ...filter, 'desired-state': ['shutdown'] } })
  if (services.length > FILTER_MAX) return list()
  return list({ service: services.map((s) => s.ID) }).catch((e: { status?: number }) => {
    if (e.status !== 404) throw e
    return list() // one of the services was removed meanwhile
  })
}

function withLogs(api: Api, all: readonly Problem[]): Promise<Problem[]> {
  const wanted = new Set(all.filter((w) => w.taskId).slice(0, LOGS_MAX))
  return Promise.all(all.map(async (w) => (wanted.has(w) ? { ...w, log: await lastLogLines(api, w.taskId!) } : w)))
}

/** The status of a host without a swarm: only its containers. */
async function hostStatus(api: Api, info: Info): Promise<Status> {
  const all = await api.get<{ Names: string[]; State: string; Status: string }[]>('/containers/json', { all: true })
  const bad = all.filter((c) => c.State === 'restarting' || c.State === 'dead' || c.Status.includes('(unhealthy)'))
  const running = all.filter((c) => c.State === 'running').length
  return {
    ...{ Nodes: [], Services: [], Tasks: [] },
    Wrong: bad.map((c) => ({ kind: 'container', name: (c.Names[0] ?? '').replace(/^\//, ''), message: c.Status })),
    summary: `${info.Name} is not part of a swarm; ${running} of ${all.length} containers running`,
  }
}

/** The status as tables, followed by what is wrong. Long lists are cut unless `showAll` is set. */
export function statusText(s: Status, showAll = false): string {
  const wrong = (kind: Problem['kind'], name: string): boolean =>
    s.Wrong.some((w) => w.kind === kind && w.name === name)
  const nodes = s.Nodes.map((n) => ({
    Node: nodeName(n),
    Status: n.Status.State,
    Availability: n.Spec.Availability,
    Manager: n.ManagerStatus ? (n.ManagerStatus.Leader ? 'leader' : n.ManagerStatus.Reachability) : '',
    Tasks: s.Tasks.filter((t) => t.NodeID === n.ID && t.Status.State === 'running').length,
    isWrong: wrong('node', nodeName(n)),
  }))
  const services = s.Services.map((x) => ({
    Service: x.Spec.Name,
    Running: `${x.ServiceStatus?.RunningTasks ?? 0}${isJob(x) ? '' : `/${x.ServiceStatus?.DesiredTasks ?? 0}`}`,
    State: isFullyStopped(x)
      ? 'stopped'
      : x.Halt?.Places.length
        ? `stopped: ${x.Halt.Places.join(', ')}`
        : isJob(x)
          ? jobState(x)
          : serviceState(x, s.Wrong),
    isWrong: wrong('service', x.Spec.Name),
  }))
  const problems = s.Wrong.map((w) =>
    [`  ${w.kind}${w.name ? ` ${w.name}` : ''}: ${printable(w.message)}`, ...quotedLog(w.log)].join('\n'),
  )
  return [
    `${s.summary}\n`,
    table(
      nodes,
      { Node: 'NODE', Status: 'STATUS', Availability: 'AVAILABILITY', Manager: 'MANAGER', Tasks: 'TASKS' },
      showAll,
    ),
    table(services, { Service: 'SERVICE', Running: 'RUNNING', State: 'STATE' }, showAll),
    problems.length > 0
      ? `Problems:\n${cut(problems, showAll).join('\n')}${more(problems, showAll)}\n`
      : 'No problems found.\n',
  ]
    .filter(Boolean)
    .join('\n')
}

/** The state of a service that is neither a job nor stopped; "" if all its tasks run. */
function serviceState({ Spec, UpdateStatus, ServiceStatus }: ServiceState, wrong: readonly Problem[]): string {
  const update = UPDATE_STATES[UpdateStatus?.State ?? '']
  if (update) return update
  if (wrong.some((w) => w.kind === 'service' && w.name === Spec.Name && w.isCrashLoop)) return 'crash loop'
  const { RunningTasks = 0, DesiredTasks = 0 } = ServiceStatus ?? {}
  if (RunningTasks < DesiredTasks) return RunningTasks === 0 ? 'down' : 'degraded'
  return UpdateStatus?.State === 'rollback_completed' ? 'rolled back' : ''
}

/** A job's progress, or the time of the next run if none is running. */
function jobState({ Spec, ServiceStatus, JobStatus }: ServiceState): string {
  const next = JobStatus?.NextExecution
  if (next && !ServiceStatus?.RunningTasks) return `next run ${localTime(next, Spec.Schedule?.TimeZone || 'UTC')}`
  const done = ServiceStatus?.CompletedTasks ?? 0
  const total = Spec.Mode.ReplicatedJob?.TotalCompletions
  return total !== undefined && done >= total
    ? 'completed'
    : `${done}${total === undefined ? '' : `/${total}`} completed`
}

const cut = <T>(rows: readonly T[], showAll: boolean): readonly T[] =>
  showAll || rows.length <= ROWS_MAX ? rows : rows.slice(0, ROWS_CUT)

function more(rows: readonly unknown[], showAll: boolean): string {
  const hidden = rows.length - cut(rows, showAll).length
  return hidden > 0 ? `\n  and ${hidden} more: shoal status --all` : ''
}

/** Rows with problems come first, then the others by name. */
function table(
  rows: readonly { isWrong: boolean; [column: string]: unknown }[],
  columns: Record<string, string>,
  showAll: boolean,
): string {
  if (rows.length === 0) return ''
  const shown = Object.keys(columns)
  const key = shown[0]!
  const sorted = [...rows].sort(
    (a, b) => Number(b.isWrong) - Number(a.isWrong) || (String(a[key]) < String(b[key]) ? -1 : 1),
  )
  const text = formatList(cut(sorted, showAll), { columns, shown, id: key, format: '', quiet: false })
  return `${text.trimEnd()}${more(rows, showAll)}\n`
}
