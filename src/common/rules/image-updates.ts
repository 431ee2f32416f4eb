// The settings by which a project's images change (docs/reference/updates.md). The command and the leader both read them.
import { parseCron } from '../cron.js'
import { parseNonNegativeDuration } from '../duration.js'
import { invalid } from '../errors.js'
import { scheduleOf } from './schedule-words.js'
/** The keys in x-shoal. */
export const UPDATES_KEY = 'updates'
export const MIN_AGE_KEY = 'min_age'
export const DEFAULT_MIN_AGE = '3d'

export interface UpdateSettings {
  /** A crontab schedule in UTC; "" if the leader only announces newer images. */
  readonly schedule: string
  /** How long the leader must have known an image before it deploys that. */
  readonly minAgeMs: number
}

/** Returns a value of `updates` as every release reads it: notify, none, or a crontab schedule. */
export function updatesText(value: unknown): string {
  const text = scheduleOf(String(value ?? 'none'))
  return /^(notify|none)$/i.test(text) ? text.toLowerCase() : text
}

/** Returns the schedule of a value of `updates`, and "" for notify. @throws invalid */
export function parseUpdates(value: unknown): string {
  const text = updatesText(value)
  if (text === 'notify') return ''
  if (!/^@|\s/.test(text))
    throw invalid('badUpdates', 'use notify, hourly, daily, weekly, none, or a schedule such as "0 4 * * 0"')
  if (parseCron({ cron: text, timeZone: '' }).nextRun(new Date(0)) === null)
    throw invalid('badUpdates', 'there is no such day')
  return text
}

/** Returns a value of `min_age` in ms. @throws invalid */
export function parseMinAge(value: unknown): number {
  const nanos = parseNonNegativeDuration(String(value).trim())
  if (nanos === null) throw invalid('badMinAge', 'give a duration such as 3d or 12h, or 0')
  return nanos / 1e6
}

/** Reads the value of x-shoal. Null if deploys follow the tags. @throws invalid, with the key in the field `key` */
export function updateSettings(extension: unknown): UpdateSettings | null {
  const { [UPDATES_KEY]: updates, [MIN_AGE_KEY]: minAge } = (extension ?? {}) as Record<string, unknown>
  const read = <T>(key: string, parse: () => T): T => {
    try {
      return parse()
    } catch (caught) {
      throw invalid('badUpdates', (caught as Error).message, { key })
    }
  }
  const schedule = updatesText(updates) === 'none' ? null : read(UPDATES_KEY, () => parseUpdates(updates))
  if (!schedule && minAge != null)
    throw invalid('badUpdates', `it needs a schedule in ${UPDATES_KEY}: add one, or remove it`, { key: MIN_AGE_KEY })
  return schedule === null
    ? null
    : { schedule, minAgeMs: read(MIN_AGE_KEY, () => parseMinAge(minAge ?? DEFAULT_MIN_AGE)) }
}

/** Shortens a digest as `docker images` shortens an ID. */
export const shortDigest = (digest: string): string => digest.replace(/^\w+:/, '').slice(0, 12)
