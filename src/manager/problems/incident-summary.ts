// What an incident has cost: what was down, from when until when, and what became of the data. Pure.

import { FormerCopyReason, type Incident, IncidentOutage, TaskState, type Volume } from '#proto'
import { secondsText, timeText } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { isHostFailure, listText, problemText, subjectText } from '../../common/rules/incidents.js'
import { PROBLEMS } from '../../common/rules/problem-kinds.js'
import {
  clusterMs,
  isFromEarlierBoot,
  isLostNode,
  isRunning,
  millis,
  stackOf,
  stateOf,
  volumeJobId,
} from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import type { Problem } from './contract.js'
import type { Evaluation, IncidentAssignment, Present } from './incident-state.js'
import { nodeName } from './node-rules.js'
import { POWER_FAILURE_KEY } from './power-failure.js'
import { nodeFailure, problemKey } from './problem-key.js'
import { volumeText } from './projects.js'

/** What is down again within this time, in ms, has had one outage. */
const SAME_OUTAGE_MS = 30_000
/** A service that is down this soon after its node was found down, in ms, has been since the node's last heartbeat. */
const WITH_NODE_MS = 10_000
/** A shorter outage, in ms, gets a summary only if a host has failed. Each start of a service is one. */
const NOTABLE_MS = 30_000
/** Outages whose times differ by less, in ms, are named together. */
const SIMILAR_MS = 5000
/** Above this many, the earlier outages of a subject are forgotten. */
const SUBJECT_OUTAGES_MAX = 20
const ACTIONS_MAX = 50
const LINES_MAX = 4
const TEXT_LENGTH_MAX = 250

/** The outcome of an outage during which the service's task never stopped. */
const KEPT_RUNNING = 'kept running'

const nameOf = (outage: IncidentOutage): string => `${outage.subjectType} ${outage.subjectName}`

export const isDown = ({ outages }: Incident): boolean => outages.some(({ untilMs }) => !untilMs)

export const hasSummary = ({ key, outages, actions }: Incident): boolean =>
  key === POWER_FAILURE_KEY ||
  actions.length > 0 ||
  outages.some(({ fromMs, untilMs }) => untilMs && (isHostFailure(key) || untilMs - fromMs >= NOTABLE_MS))

/** A crash loop is reported for some time after its last exit. */
const isOutageNow = ({ problem, member }: Present): boolean =>
  member.severity === 'critical' &&
  PROBLEMS[problem.kind].isOutage === true &&
  (problem.kind !== 'crash_loop' || problem.shortage !== undefined)

/** Whether the problem is that of a new service, which is not down before it has run. */
function isFirstStart({ kind, subject, needsOperator, taskId }: Problem, view: ReadView): boolean {
  const service = kind === 'tasks_missing' && !needsOperator && !taskId ? view.byName('service', subject.name) : null
  if (!service || service.stableSpec) return false
  for (const task of view.iterateTasksOfService(service.id)) if (stateOf(task) >= TaskState.TASK_RUNNING) return false
  return true
}

/** Begins and ends the outages of the incidents. One that lasts follows its problem to another incident. */
export function recordOutages(
  incidents: ReadonlyMap<string, Incident>,
  present: ReadonlyMap<string, Present>,
  { view, now, powerFailure }: Evaluation,
): void {
  const nowMs = millis(now)
  const recent = new Map<string, { readonly outage: IncidentOutage; readonly incident: Incident }>()
  for (const incident of incidents.values())
    for (const outage of incident.outages)
      if (!outage.untilMs || Math.abs(nowMs - outage.untilMs) <= SAME_OUTAGE_MS)
        recent.set(nameOf(outage), { outage, incident })

  const begin = (incident: Incident, subjectType: string, subjectName: string, fromMs: number): IncidentOutage => {
    const name = `${subjectType} ${subjectName}`
    const known = recent.get(name)
    const stack = subjectType === 'service' ? stackOf(view.byName('service', subjectName)?.spec) : ''
    const outage = known?.outage ?? IncidentOutage.create({ subjectType, subjectName, stack, fromMs })
    Object.assign(outage, { fromMs: Math.floor(Math.min(outage.fromMs, fromMs)), untilMs: 0, outcome: '' })
    if (known?.incident !== incident) {
      if (known) known.incident.outages = known.incident.outages.filter((other) => other !== outage)
      const oldest = incident.outages.filter((other) => other.subjectName === subjectName).at(-SUBJECT_OUTAGES_MAX)
      incident.outages = [...incident.outages.filter((other) => other !== oldest), outage]
      recent.set(name, { outage, incident })
    }
    return outage
  }

  for (const name of powerFailure?.services ?? [])
    begin(incidents.get(POWER_FAILURE_KEY)!, 'service', name, powerFailure!.beganMs)
  const lasting = new Set<IncidentOutage | undefined>()
  for (const { problem, member, cause, incidentKey } of [...present.values()].filter(isOutageNow)) {
    const known = recent.get(subjectText(problem))?.outage
    // A new service that could not start stays down until its first task runs.
    if (lasting.has(known) || (known?.untilMs !== 0 && isFirstStart(problem, view))) continue
    const isWithNode = cause?.lastSeenMs && nowMs - (cause.sinceMs ?? 0) <= WITH_NODE_MS
    // A gateway needs some failed requests to notice that the domain's service is down.
    const ofService = cause && problem.subject.type === 'domain' ? recent.get(subjectText(cause)) : undefined
    // An older leader may have announced it long before this first observation.
    const sinceMs = member.observedMs === clusterMs(now) ? Math.min(nowMs, member.sinceWallMs) : nowMs
    const fromMs = Math.min(sinceMs, isWithNode ? cause.lastSeenMs : (ofService?.outage.fromMs ?? nowMs))
    lasting.add(begin(incidents.get(incidentKey)!, problem.subject.type, problem.subject.name, fromMs))
  }
  for (const { key, outages } of incidents.values())
    for (const outage of outages)
      if (!outage.untilMs && !lasting.has(outage)) {
        const outcome = isHostFailure(key) && hasKeptRunning(outage, key, view) ? KEPT_RUNNING : outcomeOf(outage, view)
        Object.assign(outage, { untilMs: nowMs, outcome })
      }
}

/** Whether a task from before the outage still runs on the node that has failed, so that only the node's daemon or connection was lost. */
function hasKeptRunning(
  { subjectType, subjectName, fromMs }: IncidentOutage,
  incidentKey: string,
  view: ReadView,
): boolean {
  const service = subjectType === 'service' && view.byName('service', subjectName)
  if (!service) return false
  return view
    .tasksOfService(service.id)
    .filter(({ nodeId }) => nodeFailure(nodeId).includes(incidentKey) && !isLostNode(view.get('node', nodeId)))
    .filter((task) => !isFromEarlierBoot(task, view.get('node', task.nodeId)))
    .some((task) => isRunning(task) && millis(task.status!.timestamp) < fromMs)
}

function outcomeOf({ subjectType, subjectName }: IncidentOutage, view: ReadView): string {
  if (subjectType !== 'service') return ''
  const service = view.byName('service', subjectName)
  if (!service) return 'removed'
  const nodeIds = new Set(view.tasksOfService(service.id).flatMap((task) => (isRunning(task) ? task.nodeId : [])))
  const names = [...nodeIds].map((id) => view.get('node', id)).flatMap((n) => (n && !isLostNode(n) ? nodeName(n) : []))
  return names.length > 0 ? printable(`running again on ${listText(names.sort())}`, TEXT_LENGTH_MAX) : 'stopped'
}

/** Notes what has become of the volumes of a host that has failed. */
export function recordActions(
  incidents: ReadonlyMap<string, Incident>,
  {
    last,
    present,
  }: { readonly last: ReadonlyMap<string, IncidentAssignment>; readonly present: ReadonlyMap<string, Present> },
  { view, now }: Evaluation,
): void {
  const note = (incident: Incident | undefined, key: string, text: string): void => {
    if (incident && incident.actions.length < ACTIONS_MAX && !incident.actions.some((action) => action.key === key))
      incident.actions.push({ key, text: printable(text, TEXT_LENGTH_MAX) })
  }
  for (const { problem, member } of present.values()) {
    const [remedied] = (problem.remedies ?? []).flatMap((key) => present.get(key) ?? last.get(key) ?? [])
    const incident = incidents.get(remedied?.incidentKey ?? '')
    if (incident && member.sinceWallMs >= incident.beganMs && !last.has(member.key))
      note(incident, member.key, problemText(problem))
  }
  for (const incident of incidents.values())
    for (const volume of isHostFailure(incident.key) ? view.list('volume') : []) {
      if (!wasReplacedDuring(volume, incident)) continue
      const name = volume.spec?.annotations?.name ?? ''
      note(
        incident,
        problemKey({ kind: 'volume_unavailable', subject: { type: 'volume', name } }),
        replacedText(view, name),
      )
    }
  for (const incident of incidents.values())
    for (const { key, copyId, ended } of isHostFailure(incident.key) ? incident.members : []) {
      const name = key.split('/')[2]!
      const volume = copyId && ended === now ? view.byName('volume', name) : null
      if (!volume || millis(volume.lastFailover?.time ?? null) >= incident.beganMs) continue
      const restores = view.get('backupJob', volumeJobId(name))?.runs.filter(({ restore }) => restore) ?? []
      const isRestored = restores.some((run) => !run.error && (!run.ended || millis(run.ended) >= incident.beganMs))
      if (volume.copyId !== copyId || isRestored) note(incident, key, replacedText(view, name))
      // A host on which a task has kept running has not lost power.
      else if (!isLostNode(view.get('node', volume.home)) && !incident.outages.some((o) => o.outcome === KEPT_RUNNING))
        note(
          incident,
          key,
          `${volumeText(view, name)} is back on ${volume.homeHostname}; if that lost power, writes that were not flushed to disk are lost: check the application's data`,
        )
    }
}

const replacedText = (view: ReadView, name: string): string =>
  `${volumeText(view, name)} was restored, adopted or abandoned, so it may lack data: see shoal timeline`

/** Whether an operator has replaced the volume's copy on a failed host of the incident. Its problem ends before that, when the restore begins. */
const wasReplacedDuring = ({ formerCopies }: Volume, { beganMs, members }: Incident): boolean =>
  formerCopies.some(
    ({ nodeId, reason, isComplete, writesUntil }) =>
      !isComplete &&
      reason !== FormerCopyReason.FORMER_FAILOVER &&
      millis(writesUntil) >= beganMs &&
      members.some(({ key }) => nodeFailure(nodeId).includes(key)),
  )

/** "from 2026-03-01T03:00:00Z until 03:02:10Z". */
function periodText(fromMs: number, untilMs: number): string {
  const [from, until] = [timeText(fromMs), timeText(untilMs)]
  return `from ${from} until ${from.slice(0, 10) === until.slice(0, 10) ? until.slice(11) : until}`
}

/** One statement a line: first what was down, then what became of the data. None if it has cost nothing. */
export function summaryLines(incident: Incident): string[] {
  if (!hasSummary(incident)) return []
  const data = incident.actions.slice(-LINES_MAX).map(({ text }) => text)
  if (incident.actions.length > LINES_MAX)
    data.push(`and ${incident.actions.length - LINES_MAX} more volumes: see shoal timeline`)
  if (data.length === 0 && incident.key === POWER_FAILURE_KEY)
    data.push('no volume has failed over: only writes that were not flushed to disk can be lost')
  else if (data.length === 0 && isHostFailure(incident.key)) data.push('no volume has failed over')
  return [...outageLines(incident.outages), ...data]
}

/** The longest first. */
function outageLines(outages: readonly IncidentOutage[]): string[] {
  const bySubject = new Map<string, IncidentOutage & { downMs: number; count: number }>()
  for (const outage of outages.filter(({ untilMs }) => untilMs)) {
    const { fromMs = outage.fromMs, downMs = 0, count = 0 } = bySubject.get(nameOf(outage)) ?? {}
    const totalMs = downMs + 1000 * Math.max(1, Math.floor(outage.untilMs / 1000) - Math.floor(outage.fromMs / 1000))
    bySubject.set(nameOf(outage), { ...outage, fromMs, downMs: totalMs, count: count + 1 })
  }
  const sorted = [...bySubject.values()].sort((a, b) => b.downMs - a.downMs)
  const groups: (typeof sorted)[] = []
  for (const outage of sorted) {
    const group = groups.find(
      ([first]) =>
        first!.count === outage.count &&
        first!.outcome === outage.outcome &&
        Math.abs(first!.fromMs - outage.fromMs) + Math.abs(first!.untilMs - outage.untilMs) < SIMILAR_MS,
    )
    if (group) group.push(outage)
    else if (groups.length < LINES_MAX) groups.push([outage])
  }
  const lines = groups.map((group) => {
    const { fromMs, untilMs, downMs, count, outcome } = group[0]!
    const subjects = `${printable(listText(group.map(nameOf)))} ${group.length > 1 ? 'were' : 'was'}`
    const duration = `${secondsText(downMs)}${count > 1 ? ` in ${count} outages` : ''}`
    if (outcome === KEPT_RUNNING)
      return `${subjects} not reachable by the managers for ${duration}, ${periodText(fromMs, untilMs)}, but kept running`
    return `${subjects} down for ${duration}, ${periodText(fromMs, untilMs)}${outcome && `, then ${outcome}`}`
  })
  const others = sorted.length - groups.flat().length
  return others > 0 ? [...lines, `and ${others} more, for no longer`] : lines
}
