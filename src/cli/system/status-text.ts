import type { NoteJson } from '../../common/api/checklist.js'
import type { ImageUpdateJson, RehearsalStatusJson } from '../../common/api/status.js'
import { humanDuration } from '../../common/duration.js'
import { printable } from '../../common/printable.js'
import { shortDigest } from '../../common/rules/image-updates.js'
import {
  groupIntoIncidents,
  type IncidentItem,
  type IncidentOf,
  NO_ACTION_NEEDED,
  needsAdvice,
  problemsByAdvice,
  problemText,
  subjectText,
} from '../../common/rules/incidents.js'
import { formatList } from '../format/table.js'
import { localTime } from '../service/runs.js'
import { quotedLog } from '../task-log.js'
import type { NodeState, ReportedProblem, ServiceState, StatusReport } from './status-report.js'

/** On a terminal, a list with more rows than `ROWS_MAX` is cut to `ROWS_CUT`, so that a large swarm fits on one screen. */
const ROWS_MAX = 30
const ROWS_CUT = 12

/** What the column STATE shows of an update. One that has completed says nothing about the service now. */
const UPDATE_STATES: Readonly<Record<string, string>> = {
  updating: 'updating',
  paused: 'update paused',
  rollback_started: 'rolling back',
  rollback_paused: 'rollback paused',
}

const nodeName = (n: NodeState): string => printable(n.Spec.Name || n.Description.Hostname || n.ID)
const isJob = ({ Spec }: ServiceState): boolean => Boolean(Spec.Mode.ReplicatedJob || Spec.Mode.GlobalJob)
const count = (n: number, what: string): string => `${n} ${what}${n === 1 ? '' : 's'}`

/**
 * The status as tables, followed by the problems. Long lists are cut unless `showAll` is set. The status of a `stack`
 * has no table of nodes.
 */
export function statusText(report: StatusReport, { showAll = false, stack = '' } = {}): string {
  const { Problems } = report
  const problemsOf = (s: ServiceState): ReportedProblem[] =>
    Problems.filter(({ Subject }) => Subject.Type === 'service' && Subject.Name === s.Spec.Name)
  const nodes = (stack ? [] : report.Nodes).map((n) => ({
    Node: nodeName(n),
    Status: n.Status.State,
    Availability: n.Spec.Availability,
    Manager: n.ManagerStatus ? (n.ManagerStatus.Leader ? 'leader' : n.ManagerStatus.Reachability) : '',
    Tasks: report.RunningTasks[n.ID] ?? 0,
    hasProblem: Problems.some((p) => p.Subject.ID === n.ID),
  }))
  const services = report.Services.map((s) => ({
    Service: s.Spec.Name,
    Running: `${s.ServiceStatus?.RunningTasks ?? 0}${isJob(s) ? '' : `/${s.ServiceStatus?.DesiredTasks ?? 0}`}`,
    State: serviceState(s, problemsOf(s)),
    hasProblem: problemsOf(s).length > 0,
  }))
  const volumes = (report.Volumes ?? []).map(({ Name, Members, Protection }) => ({
    Volume: printable(Members.length > 0 ? `${Name} (${Members.join(', ')})` : Name),
    Protection: printable(`${Protection.Condition}: ${Protection.Reason}`),
    hasProblem: Problems.some(({ Subject }) => Subject.Type === 'volume' && Subject.Name === Name),
  }))
  const images = (report.ImageUpdates ?? []).map((update) => ({
    Service: update.Service,
    Image: printable(update.Image),
    Newer: newerImageText(update, Date.parse(report.Time)),
    hasProblem: false,
  }))
  const incidents = groupIntoIncidents(Problems.map(memberOf))
  const problems = incidents.map((incident) => incidentText(incident, Date.parse(report.Time), showAll))
  return [
    `${summary(report, stack)}\n`,
    actionsText(incidents, showAll),
    table(
      nodes,
      { Node: 'NODE', Status: 'STATUS', Availability: 'AVAILABILITY', Manager: 'MANAGER', Tasks: 'TASKS' },
      showAll,
    ),
    table(services, { Service: 'SERVICE', Running: 'RUNNING', State: 'STATE' }, showAll),
    table(volumes, { Volume: 'VOLUME', Protection: 'PROTECTION' }, showAll),
    table(images, { Service: 'SERVICE', Image: 'IMAGE', Newer: 'NEWER IMAGE' }, showAll),
    (report.Rehearsals ?? []).map(rehearsalText).join(''),
    notesText(report.ShortRetentions),
    problems.length > 0
      ? `Problems:\n${cut(problems, showAll).join('\n')}${more(problems, showAll)}\n`
      : 'No problems found.\n',
  ]
    .filter(Boolean)
    .join('\n')
}

/** Formats advice that does not change the exit status. */
export const notesText = (notes: readonly NoteJson[] = []): string =>
  notes.map(({ Cause, Remedy }) => `Note: ${printable(Cause)}\n  remedy: ${printable(Remedy)}\n`).join('')

function rehearsalText({ Stack, Phase, Message, Closed }: RehearsalStatusJson): string {
  const state = `${Phase && `, in the phase ${Phase}`}${Closed ? ', and the stack is closed to clients' : ''}`
  const lines = [
    `A rehearsed deploy of ${Stack} is running${state}`,
    Message && `  ${Message}`,
    `  to follow it: shoal stack wait ${Stack}`,
  ]
  return lines.map((line) => line && `${printable(line)}\n`).join('')
}

function newerImageText({ Newer, Error: error }: ImageUpdateJson, nowMs: number): string {
  const age = Newer && humanDuration(nowMs - Date.parse(Newer.FirstSeen)).toLowerCase()
  return [
    Newer && `${printable(shortDigest(Newer.Digest))}, first seen ${age} ago`,
    Newer?.Skipped && 'deployed only with --pull',
    error && `the last check has failed: ${printable(error, 200)}`,
  ]
    .filter(Boolean)
    .join('; ')
}

function summary({ Name, Swarm, Containers, Nodes, Services, RunningTasks }: StatusReport, stack: string): string {
  if (Containers)
    return `${printable(Name)} is not part of a swarm; ${Containers.Running} of ${Containers.Total} containers running`
  if (Swarm !== 'active') return `${printable(Name)} cannot reach the swarm`
  const down = new Set(Nodes.flatMap((n) => (n.Status.State === 'down' ? n.ID : [])))
  const taskCounts = Object.entries(RunningTasks).flatMap(([nodeId, running]) => (down.has(nodeId) ? [] : running))
  const tasks = taskCounts.reduce((a, b) => a + b, 0)
  const services = `${count(Services.length, 'service')}, ${count(tasks, 'running task')}`
  if (stack) return `stack ${printable(stack)}: ${services} on ${count(taskCounts.length, 'node')}`
  const managers = Nodes.filter((n) => n.ManagerStatus)
  const leader = managers.find((n) => n.ManagerStatus!.Leader)
  return `${count(Nodes.length, 'node')}, ${count(managers.length, 'manager')}${leader ? ` (leader: ${nodeName(leader)})` : ''}, ${services}`
}

type Member = ReportedProblem & IncidentItem

function memberOf(problem: ReportedProblem): Member {
  const { Kind, Subject, Cause, Severity = 'warning', Incident, FollowsIncident } = problem
  const key = `${Kind}/${Subject.Type}/${Subject.ID ?? Subject.Name}`
  const subject = { type: Subject.Type, name: Subject.Name, title: Subject.Title }
  return {
    ...problem,
    key,
    incidentKey: FollowsIncident ?? Incident ?? key,
    kind: Kind,
    severity: Severity,
    subject,
    cause: Cause,
    needsOperator: problem.NeedsOperator,
  }
}

/** Lists the problems that do not end unless an operator acts, with their commands. */
function actionsText(incidents: readonly IncidentOf<Member>[], showAll: boolean): string {
  const lines = incidents
    .flatMap(({ actions }) => actions)
    .map((p) => printable(`Action needed for ${subjectText(p)} - ${p.Remedy} (${p.Cause})`))
  return lines.length > 0 ? `${cut(lines, showAll).join('\n')}${more(lines, showAll)}\n` : ''
}

/** The summary with the advice for the incident, and below it the other problems. */
function incidentText(incident: IncidentOf<Member>, nowMs: number, showAll: boolean): string {
  const { summary, severity, root, problems, actions } = incident
  const isRecovering = problems.some((p) => p.Recovering)
  const advice = isRecovering && !root.HandledBy ? NO_ACTION_NEEDED : (actions[0] ?? root).Remedy
  // The root cause needs an entry of its own only for a remedy that the summary lacks.
  const listed = problemsByAdvice(incident, isRecovering).filter((p) => p !== root || p.Remedy !== advice)
  const lines = cut(listed, showAll).flatMap((p) => [
    `    - ${printable(problemText(p))}`,
    ...(needsAdvice(p, incident) ? details(p === root ? { ...p, Log: [] } : p, nowMs) : quotedLog(p.Log)).map(
      (line) => `    ${line}`,
    ),
  ])
  const head = [`  ${printable(summary)}`, ...details({ ...root, severity, Remedy: advice }, nowMs)]
  return [...head, ...lines].join('\n') + more(listed, showAll)
}

function details({ Since, Remedy, Log, SilencedUntil, severity }: Member, nowMs: number): string[] {
  const duration = (ms: number): string => humanDuration(Math.max(0, ms)).toLowerCase()
  const facts = [
    `for ${duration(nowMs - Date.parse(Since))}`,
    severity === 'critical' && severity,
    SilencedUntil && `silenced (${duration(Date.parse(SilencedUntil) - nowMs)} left)`,
  ]
  return [...quotedLog(Log), `    ${facts.filter(Boolean).join(', ')}; ${printable(Remedy)}`]
}

/** The column STATE; "" if all tasks run. */
function serviceState(service: ServiceState, problems: readonly ReportedProblem[]): string {
  const { Halt, UpdateStatus, ServiceStatus } = service
  if (Halt?.UntilDeploy) return 'stopped until its next deploy'
  if (Halt?.All) return Halt.UntilUpdate ? 'stopped until its next update' : 'stopped'
  if (Halt?.Places.length) return `stopped: ${Halt.Places.join(', ')}`
  if (isJob(service)) return jobState(service)
  const update = UPDATE_STATES[UpdateStatus?.State ?? '']
  if (update) return update
  if (problems.some((p) => p.Kind === 'crash_loop')) return 'crash loop'
  const { RunningTasks = 0, DesiredTasks = 0, CompletedTasks = 0 } = ServiceStatus ?? {}
  if (CompletedTasks > 0 && CompletedTasks >= DesiredTasks) return 'complete'
  // The problem is critical unless tasks serve that are not counted, since the daemon of their host does not answer.
  if (RunningTasks === 0 && problems.some((p) => p.Kind === 'tasks_missing' && p.Severity === 'warning'))
    return 'running without its daemon'
  if (RunningTasks + CompletedTasks < DesiredTasks) return RunningTasks === 0 ? 'down' : 'degraded'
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
  rows: readonly { hasProblem: boolean; [column: string]: unknown }[],
  columns: Record<string, string>,
  showAll: boolean,
): string {
  if (rows.length === 0) return ''
  const shown = Object.keys(columns)
  const key = shown[0]!
  const sorted = [...rows].sort(
    (a, b) => Number(b.hasProblem) - Number(a.hasProblem) || (String(a[key]) < String(b[key]) ? -1 : 1),
  )
  const text = formatList(cut(sorted, showAll), { columns, shown, id: key, format: '', quiet: false })
  return `${text.trimEnd()}${more(rows, showAll)}\n`
}
