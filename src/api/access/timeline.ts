// What a viewer or deployer gets of the timeline.
import type { TimelineEntry } from '#proto'
import { rehearsedStackOf } from '../../common/api/rehearsal.js'
import { withoutDiskConsumers } from '../../manager/index.js'
import { problems } from './filters.js'
import type { Scope } from './scope.js'

/** Returns the test of an entry. Its kept log lines are visible with it, so a service's entries follow the rule for logs. */
export function timelineEntryFilter(scope: Scope): (entry: TimelineEntry) => boolean {
  const known = new Map<string, boolean>()
  const seesProblem = (Kind: string, Type: string, Name: string): boolean => {
    const key = `${Kind}/${Type}/${Name}`
    return known.getOrInsertComputed(key, () => problems([{ Kind, Subject: { Type, Name } }], scope).length > 0)
  }
  return ({ kind, subjectType, subjectName, stack, serviceId, problem }) => {
    if (kind === 'node' || kind === 'election') return true
    // It names the services and volumes of any stack.
    if (kind === 'incident') return scope.sees(undefined)
    // A rehearsal's copy runs the stack's own services.
    if (kind === 'task' && stack !== rehearsedStackOf(stack) && scope.sees(rehearsedStackOf(stack))) return true
    // By id, since another stack can have taken the name.
    if (subjectType === 'service') return scope.sees(scope.stackOfService(serviceId) ?? stack)
    return stack ? scope.sees(stack) : seesProblem(problem?.kind ?? '', subjectType, subjectName)
  }
}

/** The root cause of a problem can be in another stack. So can what fills a disk. */
export function withVisibleCause(stored: TimelineEntry, scope: Scope): TimelineEntry {
  const isRedacted = stored.problem && stored.subjectType === 'node' && !scope.sees(undefined)
  const entry = isRedacted ? { ...stored, message: withoutDiskConsumers(stored.message) } : stored
  if (!entry.problem?.causedBy) return entry
  const [Kind = '', Type = '', Name = ''] = entry.problem.incident.split('/')
  if (problems([{ Kind, Subject: { Type, Name } }], scope).length > 0) return entry
  return { ...entry, problem: { ...entry.problem, incident: entry.problem.key, causedBy: '' } }
}
