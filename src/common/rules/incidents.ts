// Decides how the problems of an incident are ordered and summarized, for `shoal status`, alerts and the dashboard
// alike.

import { listOf } from '../list-of.js'
import { PROBLEMS, type ProblemDefinition, type Severity } from './problem-kinds.js'

/** How many subjects a summary names as down. */
const NAMES_MAX = 3
/** The order of an incident's subjects, from what clients see to what that depends on. Other types follow. */
const SUBJECT_ORDER = ['domain', 'service', 'volume']

/** The kinds of problems that the failure of a host causes, and that end when it is back or replaced. */
const HOST_EFFECTS = [
  'tasks_missing',
  'domain_failing',
  'manager_unreachable',
  'protection_lost',
  'standby_missing',
  'standby_behind',
  'failover_unarmed',
  'would_not_survive',
]
/** Matches the causes and events that continue the sentence which their subject begins. Others follow a colon. */
const PREDICATE =
  /^(?:is|was|has|does|would|cannot|still|gets|keeps|reports|runs|ran|stays|waits|answers|fails|serves|accepts|routes|stalls|grew|expire[sd]|became|joined|scaled) /

/** A problem or an alert. Its kind may be one of a later version. */
export interface IncidentItem {
  readonly key: string
  readonly incidentKey: string
  readonly kind: string
  readonly severity: Severity
  readonly subject: { readonly type: string; readonly name: string; readonly title?: string | undefined }
  readonly cause: string
  readonly needsOperator?: boolean | null | undefined
}

export interface IncidentOf<T> {
  /** The `incidentKey` of its problems. */
  readonly key: string
  /** The highest of its problems. */
  readonly severity: Severity
  /** A line that first names what is down, such as "service db is down because node w1 is not responding". */
  readonly summary: string
  /** The root cause or, after its end, the first problem. The summary has its cause. */
  readonly root: T
  /** The incident's problems, of which there is at least one. Critical ones come first. */
  readonly problems: readonly T[]
  /** The problems that an operator has to act on, one for each subject. None if it is expected to end by itself. */
  readonly actions: readonly T[]
}

const DEFINITIONS: Readonly<Record<string, ProblemDefinition | undefined>> = PROBLEMS

const bySeverity = (a: { readonly severity: Severity }, b: { readonly severity: Severity }): number =>
  Number(b.severity === 'critical') - Number(a.severity === 'critical')

/** Names a problem's subject, as in "service db". */
export const subjectText = ({ subject: { type, name, title } }: Pick<IncidentItem, 'subject'>): string =>
  title || (name ? `${type} ${name}` : type)

/** Returns the separator between a subject and this text about it. */
export const separatorFor = (text: string): string => (PREDICATE.test(text) ? ' ' : ': ')

/** Joins a problem's subject and cause, as in "node w1 is not responding" or "service db: 0 of 1 tasks run". */
export const problemText = (problem: Pick<IncidentItem, 'subject' | 'cause'>): string =>
  subjectText(problem) + separatorFor(problem.cause) + problem.cause

/** Whether the key is that of the failure of one host, or of all. */
export const isHostFailure = (key: string): boolean => /^(node_down|manager_unreachable|power_failure)\//.test(key)

/**
 * Groups problems into incidents. Critical incidents come first, of those the ones that need an operator, and past
 * failovers last. Otherwise they are in the order of their first problems.
 */
export function groupIntoIncidents<T extends IncidentItem>(all: readonly T[]): IncidentOf<T>[] {
  const groups = new Map<string, T[]>()
  for (const problem of all) {
    if (!groups.has(problem.incidentKey)) groups.set(problem.incidentKey, [])
    groups.get(problem.incidentKey)!.push(problem)
  }
  return [...groups]
    .map(([key, problems]) => {
      problems.sort((a, b) => bySeverity(a, b) || rank(a) - rank(b))
      const root = problems.find((p) => p.key === key) ?? problems[0]!
      return {
        key,
        root,
        severity: problems[0]!.severity,
        summary: summaryOf(root, problems),
        problems,
        actions: actionsOf(problems),
      }
    })
    .sort((a, b) => urgency(b) - urgency(a))
}

const urgency = ({ root, severity, actions }: IncidentOf<IncidentItem>): number =>
  root.kind === 'volume_failed_over' ? -1 : 2 * Number(severity === 'critical') + Number(actions.length > 0)

/**
 * Returns the problems that need an operator, one for each subject. Outages come last, since they end with what they
 * wait for.
 */
function actionsOf<T extends IncidentItem>(problems: readonly T[]): T[] {
  const bySubject = new Map<string, T>()
  for (const p of problems) if (p.needsOperator && !bySubject.has(subjectText(p))) bySubject.set(subjectText(p), p)
  return [...bySubject.values()].sort((a, b) => Number(isOutage(a)) - Number(isOutage(b)))
}

/** The advice for an incident that `isExpectedToRecover`. */
export const NO_ACTION_NEEDED = 'No action needed yet: this should end by itself.'

/**
 * Whether something is down for a known cause, and should come back without an operator. This needs all problems of
 * the incident. A client may see only some, so it gets the result from the manager.
 */
export const isExpectedToRecover = ({ problems, actions }: IncidentOf<IncidentItem>): boolean =>
  actions.length === 0 && problems.length > 1 && problems.some(isOutage)

/**
 * Returns the problems in the order in which their remedies apply, and each reason once. The first is what an operator
 * has to act on, or what a recovery waits for. The root cause is then last, since removing a node ends no outage.
 */
export function problemsByAdvice<T extends IncidentItem>(incident: IncidentOf<T>, isRecovering: boolean): T[] {
  const { root, problems, actions } = incident
  // A manager that is down is unreachable too.
  const isImplied = (p: T): boolean =>
    root.kind === 'node_down' && p.kind === 'manager_unreachable' && p.subject.name === root.subject.name
  const effects = problems.filter((p) => p !== root && !isImplied(p))
  const awaited = isRecovering ? problems.filter((p) => p.kind === 'volume_unavailable') : actions
  const ordered = isRecovering || actions.length > 0 ? [...awaited, ...effects, root] : [root, ...effects]
  const byReason = new Map<string, T>()
  for (const problem of ordered) if (!byReason.has(reasonKey(problem))) byReason.set(reasonKey(problem), problem)
  return [...byReason.values()]
}

/**
 * Whether the problem is listed with its remedy. Most consequences of a host's failure end with that, and need none. What
 * is about a volume's data keeps it.
 */
export const needsAdvice = <T extends IncidentItem>(problem: T, { root }: IncidentOf<T>): boolean =>
  !isHostFailure(root.key) ||
  problem === root ||
  problem.needsOperator === true ||
  isPast(problem) ||
  !HOST_EFFECTS.includes(problem.kind)

/** Identifies what a problem tells an operator. A lost protection repeats the reason of another problem of its volume. */
const reasonKey = ({ key, subject, cause }: IncidentItem): string =>
  subject.type === 'volume' && cause.includes(': ') ? subject.name + cause.slice(cause.indexOf(': ')) : key

/** Whether the problem reports something that is over. */
export const isPast = ({ kind }: Pick<IncidentItem, 'kind'>): boolean => DEFINITIONS[kind]?.isPast === true

/** Whether an alert is one message, which is never resolved. */
export const isNotice = ({ kind }: Pick<IncidentItem, 'kind'>): boolean => DEFINITIONS[kind]?.isNotice === true

/** Formats a list, as in "a, b, c and 2 more". */
export const listText = (all: readonly string[]): string => listOf(all, NAMES_MAX, NAMES_MAX)

/** Ranks a problem within its incident. Among warnings, the root cause is the one to act on. */
function rank({ key, incidentKey, severity, subject }: IncidentItem): number {
  if (key === incidentKey && severity === 'warning') return -1
  return SUBJECT_ORDER.includes(subject.type) ? SUBJECT_ORDER.indexOf(subject.type) : SUBJECT_ORDER.length
}

/** Whether the problem's subject is down. */
export function isOutage({ kind, severity }: { readonly kind: string; readonly severity: string }): boolean {
  return severity === 'critical' && DEFINITIONS[kind]?.isOutage === true
}

/**
 * Says what an incident has taken down, as in "service db and service queue are down". The result is "" if that is
 * nothing but its root cause.
 */
export function outageText({ root, problems }: Pick<IncidentOf<IncidentItem>, 'root' | 'problems'>): string {
  const outages = problems.filter((p) => p !== root && isOutage(p))
  const down = [...new Set(outages.map(subjectText))]
  return down.length > 0 ? `${listText(down)} ${down.length > 1 ? 'are' : 'is'} down` : ''
}

function summaryOf(root: IncidentItem, problems: readonly IncidentItem[]): string {
  const outage = outageText({ root, problems })
  if (outage === '') return problemText(root)
  // After the end of the root cause, the first problem need not explain the others.
  if (root.key !== root.incidentKey) return `${outage}; ${problemText(root)}`
  if (separatorFor(root.cause) === ' ') return `${outage} because ${problemText(root)}`
  return `${outage} because ${root.subject.name ? `of ${problemText(root)}` : root.cause}`
}
