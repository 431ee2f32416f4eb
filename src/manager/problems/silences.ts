import type { AlertSilence, Timestamp } from '#proto'
import { clusterMs, millis, stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import type { ActiveProblem } from './contract.js'
import { causesOf } from './incidents.js'
import { nodeFailure, serviceOutage, volumeOutage } from './problem-key.js'

/** It expires by whichever clock is ahead, so that neither a step of the wall clock nor a power failure extends it. */
export const isActiveSilence = ({ expires }: AlertSilence, now: Timestamp): boolean =>
  millis(now) < millis(expires) && clusterMs(now) < clusterMs(expires)

/** Marks the problems that a silence covers: those of its nodes and services, and those that they cause. */
export function withSilences(
  problems: readonly ActiveProblem[],
  view: ReadView,
  now: Timestamp,
): readonly ActiveProblem[] {
  const silences = view
    .list('alertState')
    .flatMap((state) => state.silences)
    .filter((silence) => isActiveSilence(silence, now))
    .map((silence) => ({
      kinds: silence.kinds,
      untilMs: millis(silence.expires),
      covers: subjectMatcher(silence, view),
    }))
  if (silences.length === 0) return problems
  const byKey = new Map(problems.map((problem) => [problem.key, problem]))
  return problems.map((problem) => {
    const root = byKey.get(problem.incidentKey) ?? problem
    const ends = silences
      .filter(
        ({ kinds, covers }) =>
          (kinds.length === 0 || kinds.includes(problem.kind)) && (covers(problem) || covers(root)),
      )
      .map(({ untilMs }) => untilMs)
    return ends.length > 0 ? { ...problem, silencedUntilMs: Math.max(...ends) } : problem
  })
}

function subjectMatcher(
  { nodes, services, stacks }: AlertSilence,
  view: ReadView,
): (problem: ActiveProblem) => boolean {
  const nodeIds = Object.keys(nodes)
  if (nodeIds.length + services.length + stacks.length === 0) return () => true
  const ofStacks = view.list('service').filter(({ spec }) => stacks.includes(stackOf(spec)))
  const names = new Set([...services, ...ofStacks.map(({ spec }) => spec?.annotations?.name ?? '')])
  const keys = new Set([
    ...nodeIds.flatMap(nodeFailure),
    ...[...names].flatMap((n) => [serviceOutage(n), volumeOutage(n)]),
  ])
  return (problem) =>
    (problem.subject.type === 'stack' && stacks.includes(problem.subject.name)) ||
    (problem.subject.type === 'service' && names.has(problem.subject.name)) ||
    [problem.incidentKey, ...causesOf(problem), ...(problem.aliases ?? [])].some((key) => keys.has(key))
}
