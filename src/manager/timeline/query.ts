import { TimelineEntry } from '#proto'
import { rehearsedStackOf } from '../../common/api/rehearsal.js'
import { TIMELINE_SEVERITIES, type TimelineSeverity } from '../../common/api/timeline.js'
import { matchesStack } from '../../common/index.js'
import { type SegmentStore, TIMELINE } from '../history/index.js'

/** An entry has to match each field, and one value of a list. What is absent or empty matches all. */
export interface TimelineFilter {
  readonly sinceMs?: number | undefined
  readonly untilMs?: number | undefined
  readonly kinds?: readonly string[]
  /** The lowest. */
  readonly severity?: TimelineSeverity | undefined
  /** Whether the summaries of incidents match without being one of `kinds`. */
  readonly withIncidents?: boolean
  /** Names, or patterns such as "pr-*", as in the next two. */
  readonly stacks?: readonly string[]
  /** Names in any case, or ids, also of those that were removed. */
  readonly services?: readonly string[]
  readonly nodes?: readonly string[]
  /** Words that all have to be in its subject, message, author or nodes, in any case. */
  readonly search?: string
  readonly id?: string
  readonly isVisible?: (entry: TimelineEntry) => boolean
  /** The newest so many are returned. */
  readonly limit: number
}

export interface TimelinePage {
  /** Oldest first. */
  readonly entries: readonly TimelineEntry[]
  readonly isTruncated: boolean
}

/** Oldest first. */
export const readEntries = async (history: SegmentStore, name: string): Promise<TimelineEntry[]> =>
  (await history.read(name)).map(({ data }) => TimelineEntry.decode(data))

export async function queryEntries(history: SegmentStore, filter: TimelineFilter): Promise<TimelinePage> {
  const matches = matcher(filter)
  const found: TimelineEntry[] = []
  for (const name of (await history.names(TIMELINE, filter.sinceMs, filter.untilMs)).reverse()) {
    found.push(...(await readEntries(history, name)).filter(matches).reverse())
    if (found.length > filter.limit) break
  }
  return { entries: found.slice(0, filter.limit).reverse(), isTruncated: found.length > filter.limit }
}

function matcher(filter: TimelineFilter): (entry: TimelineEntry) => boolean {
  const { sinceMs = 0, untilMs = Number.POSITIVE_INFINITY, kinds = [], stacks = [], services = [], nodes = [] } = filter
  const severities: readonly string[] = TIMELINE_SEVERITIES.slice(
    TIMELINE_SEVERITIES.indexOf(filter.severity ?? 'info'),
  )
  const words = (filter.search ?? '').toLowerCase().split(/\s+/).filter(Boolean)
  const any = (values: readonly string[], test: (value: string) => boolean): boolean =>
    values.length === 0 || values.some(test)
  return (e) =>
    e.lastTimeMs >= sinceMs &&
    e.timeMs <= untilMs &&
    (!filter.id || e.id === filter.id) &&
    (!e.incident || filter.withIncidents === true || kinds.includes(e.kind) || filter.id === e.id) &&
    severities.includes(e.severity) &&
    any(kinds, (kind) => e.kind === kind || (kind === 'node' && e.problem?.kind === 'node_down')) &&
    any(stacks, (stack) =>
      (e.incident?.stacks ?? [e.stack, rehearsedStackOf(e.stack)]).some(
        (name) => name !== '' && matchesStack(stack, name),
      ),
    ) &&
    any(
      services,
      (service) =>
        (e.subjectType === 'service' && (isNamed(e.subjectName, service) || isIdOf(e.serviceId, service))) ||
        (e.incident?.services ?? []).some((name) => isNamed(name, service)),
    ) &&
    any(
      nodes,
      (node) => isCausedBy(e, node) || e.nodes.some(({ id, name }) => isNamed(name, node) || isIdOf(id, node)),
    ) &&
    words.every((word) => textOf(e).includes(word)) &&
    (filter.isVisible?.(e) ?? true)
}

const isNamed = (name: string, pattern: string): boolean => matchesStack(pattern.toLowerCase(), name.toLowerCase())

/** Lists show the first 12 characters of an id. */
const isIdOf = (id: string, reference: string): boolean =>
  id === reference || (reference.length >= 12 && id.startsWith(reference))

const isCausedBy = ({ problem }: TimelineEntry, node: string): boolean =>
  isNamed(problem?.causedBy ?? '', `node ${node}`) || isIdOf(problem?.incident.split('/node/')[1] ?? '', node)

const textOf = (e: TimelineEntry): string =>
  [e.subjectType, e.subjectName, e.message, e.author, ...e.nodes.map(({ name }) => name)].join(' ').toLowerCase()
