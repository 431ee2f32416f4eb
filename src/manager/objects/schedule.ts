import { Cron } from 'croner'
import type { Schedule } from '#proto'
import { invalid, type ShoalError } from '../../common/index.js'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
/**
 * How far back to look for the last due time, the nearest first. A schedule of each minute has half a million due times
 * a year.
 */
const LOOKS_MS = [HOUR_MS, DAY_MS, 32 * DAY_MS, 400 * DAY_MS, Number.POSITIVE_INFINITY]
/**
 * The form of a schedule: five fields, or a word that stands for them. The library accepts more, such as seconds and
 * dates.
 */
const FORM = /^(@[a-z]+|\S+(\s+\S+){4})$/i

const bad = (message: string): ShoalError => invalid('badSchedule', message)

function read({ cron, timeZone }: Schedule): Cron {
  if (!FORM.test(cron.trim()))
    throw bad(
      `schedule "${cron}": give minute, hour, day of month, month and day of week, as in "0 3 * * *", or @hourly, @daily, @weekly, @monthly, @yearly`,
    )
  try {
    return new Cron(cron.trim(), { timezone: timeZone || 'UTC', mode: '5-part', paused: true })
  } catch (e) {
    throw bad(`schedule "${cron}": ${(e as Error).message.replace(/^\w+: /, '')}`)
  }
}

/** @throws invalid `badSchedule` if it is no schedule, or one that is never due */
export function checkSchedule(schedule: Schedule, nowMs: number): void {
  const { cron, timeZone, catchUp } = schedule
  try {
    new Intl.DateTimeFormat('en', { timeZone: timeZone || 'UTC' })
  } catch {
    throw bad(`time zone "${timeZone}" is not known: use a name such as Europe/Berlin or UTC`)
  }
  if (catchUp < 0) throw bad('the catch-up window cannot be negative')
  if (nextDue(schedule, nowMs) === null) throw bad(`schedule "${cron}" is never due: there is no such day`)
}

/** The first due time after `afterMs`, in ms of the wall clock; null if there is none any more. */
export const nextDue = (schedule: Schedule, afterMs: number): number | null =>
  read(schedule).nextRun(new Date(afterMs))?.getTime() ?? null

/** The last due time between `firstMs`, which is a due time itself, and `nowMs`. */
export function lastDue(schedule: Schedule, firstMs: number, nowMs: number): number {
  const cron = read(schedule)
  for (const look of LOOKS_MS) {
    let last: number | null = null
    let at = Math.max(firstMs - 1, nowMs - look)
    for (;;) {
      const due = cron.nextRun(new Date(at))?.getTime() ?? Number.POSITIVE_INFINITY
      if (due > nowMs) break
      last = due
      at = due
    }
    if (last !== null) return last
  }
  return firstMs
}
