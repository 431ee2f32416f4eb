import type { BuildHistoryRecord } from '#proto/buildkit'
import { goDuration } from '../../build/dockerfile/go-text.js'
import { csvFields } from '../../build/frontend/values.js'
import { invalid, parseUserTimeMs, type ShoalError } from '../../common/index.js'
import { timeOf } from '../wire/timestamp.js'

type Test = (record: BuildHistoryRecord) => boolean

const TEXTS: Readonly<Record<string, (r: BuildHistoryRecord) => string>> = {
  ref: (r) => r.ref,
  repository: ({ frontendAttributes: a }) => a['vcs:source'] ?? a.context ?? '',
  status: ({ completed, error }) => {
    if (!completed) return 'running'
    if (!error) return 'completed'
    return error.message.includes('context canceled') ? 'canceled' : 'error'
  },
}

/** In milliseconds. A build that runs has neither an end nor a duration. */
const NUMBERS: Readonly<Record<string, (r: BuildHistoryRecord) => number>> = {
  startedAt: (r) => timeOf(r.created),
  completedAt: (r) => timeOf(r.completed),
  duration: (r) => (r.completed ? timeOf(r.completed) - timeOf(r.created) : 0),
}

const COMPARE: Readonly<Record<string, (a: number, b: number) => boolean>> = {
  '>=': (a, b) => a >= b,
  '<=': (a, b) => a <= b,
  '>': (a, b) => a > b,
  '<': (a, b) => a < b,
}

const bad = (text: string): ShoalError =>
  invalid(
    'badFilter',
    `invalid filter "${text}": use ref, repository or status with ==, != or ~=, or startedAt, completedAt or duration with <, <=, > or >= and a time such as 24h`,
  )

/** One condition, such as "status==error", "ref~=ab" or "startedAt>=24h". */
function readCondition(text: string, nowMs: number): Test {
  const [, field = '', operator = '', quoted = ''] = /^(\w+)(==|!=|~=|>=|<=|>|<)(.*)$/s.exec(text.trim()) ?? []
  const value = quoted.replace(/^"(.*)"$/s, '$1')
  const textOf = Object.hasOwn(TEXTS, field) ? TEXTS[field] : undefined
  if (textOf && !COMPARE[operator]) {
    if (operator === '!=') return (r) => textOf(r) !== value
    // Clients send this for a text with any part of it.
    if (operator === '~=') return (r) => textOf(r).includes(value)
    return (r) => textOf(r) === value
  }
  const numberOf = Object.hasOwn(NUMBERS, field) ? NUMBERS[field] : undefined
  const compare = COMPARE[operator]
  if (!numberOf || !compare) throw bad(text)
  const duration = goDuration(value)
  const ms = 'nanos' in duration ? Number(duration.nanos) / 1e6 : Number.NaN
  // A duration as a point of time is one before now.
  const wanted =
    field === 'duration' ? ms : Number.isNaN(ms) ? (parseUserTimeMs(value, nowMs) ?? Number.NaN) : nowMs - ms
  if (Number.isNaN(wanted)) throw bad(text)
  return (r) => compare(numberOf(r), wanted)
}

/**
 * A test for the filters that BuildKit's clients send. Each filter is a list of conditions that must all hold, and one
 * matching filter is enough. Without filters everything matches.
 *
 * @throws invalid `badFilter`
 */
export function recordFilter(filters: readonly string[], nowMs: number): Test {
  const all = filters.filter((f) => f !== '').map((f) => csvFields(f).map((c) => readCondition(c, nowMs)))
  return (record) => all.length === 0 || all.some((tests) => tests.every((test) => test(record)))
}
