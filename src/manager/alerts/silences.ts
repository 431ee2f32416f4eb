// Pure changes of the stored silences. `problems/silences.ts` applies them.
import { AlertSilence, type AlertSilenceRequest, type AlertState, type Timestamp } from '#proto'
import { goDuration } from '../../common/duration.js'
import { invalid, notFound } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { PROBLEM_KINDS, PROBLEMS } from '../../common/rules/problem-kinds.js'
import { addMs, hostnameOf, lookUp, NANOS_PER_MS, stackOf } from '../objects/index.js'
import { isActiveSilence } from '../problems/index.js'
import type { ReadView } from '../store/index.js'
import { COMMENT_LENGTH_MAX, NAME_LENGTH_MAX, SILENCE_DAYS_MAX, SILENCE_NAMES_MAX, SILENCES_MAX } from './options.js'

const quoted = (text: string): string => `"${printable(text, NAME_LENGTH_MAX)}"`

/** A misspelt name would silence nothing, so each has to exist. @throws invalid `badSilence`; notFound */
export function newSilence(
  view: ReadView,
  request: AlertSilenceRequest,
  { id, now }: { readonly id: string; readonly now: Timestamp },
): AlertSilence {
  const { durationMs, nodes, services, stacks, kinds, comment } = request
  const bad = (why: string): Error => invalid('badSilence', `invalid silence: ${why}`)
  if (!(durationMs >= 1000 && durationMs <= SILENCE_DAYS_MAX * 86_400_000))
    throw bad(`its duration is ${goDuration(durationMs * NANOS_PER_MS)}: give one from 1s to ${SILENCE_DAYS_MAX}d`)
  if (nodes.length + services.length + stacks.length + kinds.length > SILENCE_NAMES_MAX)
    throw bad(`it has more than ${SILENCE_NAMES_MAX} nodes, services, stacks and kinds: add several silences`)
  if (comment.length > COMMENT_LENGTH_MAX)
    throw bad(`its comment has ${comment.length} characters, and the limit is ${COMMENT_LENGTH_MAX}`)
  for (const kind of kinds)
    if (!PROBLEM_KINDS.some((known) => known === kind && !PROBLEMS[known].onlyIn))
      throw bad(
        `${quoted(kind)} is not a kind of problem that can be silenced: give a Kind of shoal status --json, such as node_down`,
      )
  for (const stack of stacks)
    if (stack === '' || !view.list('service').some(({ spec }) => stackOf(spec) === stack))
      throw notFound('noStack', `stack ${quoted(stack)} not found: see shoal stack ls`)
  return AlertSilence.create({
    id,
    expires: addMs(now, durationMs),
    nodes: Object.fromEntries(
      nodes
        .map((name) => lookUp(view, 'node', name))
        .map((node) => [node.id, printable(hostnameOf(node), NAME_LENGTH_MAX)]),
    ),
    services: services.map((name) => lookUp(view, 'service', name).spec?.annotations?.name ?? name),
    stacks,
    kinds,
    comment: printable(comment, COMMENT_LENGTH_MAX),
  })
}

export function withSilence(state: AlertState, silence: AlertSilence): AlertState {
  if (state.silences.length >= SILENCES_MAX)
    throw invalid(
      'tooManySilences',
      `a cluster has at most ${SILENCES_MAX} silences: end one with shoal alert unsilence`,
    )
  return { ...state, silences: [...state.silences, silence] }
}

export function withoutSilence(state: AlertState, idPrefix: string): AlertState {
  const matches = state.silences.filter(({ id }) => idPrefix !== '' && id.startsWith(idPrefix))
  if (matches.length === 0)
    throw notFound('noSilence', `silence ${quoted(idPrefix)} not found: see shoal alert silences`)
  if (matches.length > 1) throw invalid('ambiguous', `silence ${quoted(idPrefix)} is ambiguous: give more of its ID`)
  return { ...state, silences: state.silences.filter((silence) => silence !== matches[0]) }
}

/** The same object if none has expired. */
export function withoutExpiredSilences(state: AlertState, now: Timestamp): AlertState {
  const silences = state.silences.filter((silence) => isActiveSilence(silence, now))
  return silences.length === state.silences.length ? state : { ...state, silences }
}
