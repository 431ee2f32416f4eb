// The syntax of schedules, which is that of crontab.
import { Cron } from 'croner'
import { invalid, type ShoalError } from './errors.js'

/**
 * The form of a schedule: five fields, or a word that stands for them. The library accepts more, such as seconds and
 * dates.
 */
const FORM = /^(@[a-z]+|\S+(\s+\S+){4})$/i

export const badSchedule = (message: string): ShoalError => invalid('badSchedule', message)

/** The last minute, hour, day of month, month and day of week. */
const FIELD_MAXIMA = [59, 23, 31, 12, 6]

/** Rewrites a step from a number, such as the minutes 5/15, to the range 5-59/15. The library accepts only the range. */
export function withRangeSteps(cron: string): string {
  let index = 0
  return cron.replace(/\S+/g, (field) => {
    const last = FIELD_MAXIMA[index++]
    return field.replace(/(?<=^|,)\d+(?=\/)/g, (first) => `${first}-${last}`)
  })
}

/** Parses a schedule. An empty time zone is UTC. @throws invalid `badSchedule` */
export function parseCron({ cron, timeZone }: { readonly cron: string; readonly timeZone: string }): Cron {
  if (!FORM.test(cron.trim()))
    throw badSchedule(
      `schedule "${cron}": give minute, hour, day of month, month and day of week, as in "0 3 * * *", or @hourly, @daily, @weekly, @monthly, @yearly`,
    )
  try {
    // As with cron, lists and ranges are fixed times: each is due once on the days on which the clocks change.
    return new Cron(withRangeSteps(cron.trim()), {
      timezone: timeZone || 'UTC',
      mode: '5-part',
      paused: true,
      fixedTimeRule: 'no-wildcard',
    })
  } catch (e) {
    throw badSchedule(`schedule "${cron}": ${(e as Error).message.replace(/^\w+: /, '')}`)
  }
}
