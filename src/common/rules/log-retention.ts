// The settings of log retention (docs/reference/logs.md).
import { parseNonNegativeDuration } from '../duration.js'
import { invalid } from '../errors.js'

/** The feature of nodes that keep and search logs. */
export const LOG_RETENTION = 'log-retention'

/** The label with which a service opts out. */
export const KEEP_LOGS_LABEL = 'shoal.logs.keep'

/** The default and the range of `--log-retention`, in seconds. */
export const LOG_RETENTION_SECONDS = 7 * 86_400
export const LOG_RETENTION_SECONDS_MIN = 60
export const LOG_RETENTION_SECONDS_MAX = 365 * 86_400

/** The default and the range of `--log-retention-size`, for each node. */
export const LOG_BUDGET_BYTES = 2 ** 30
export const LOG_BUDGET_BYTES_MIN = 16 * 2 ** 20
export const LOG_BUDGET_BYTES_MAX = 256 * 2 ** 30

/** Whether a service with these labels has opted out. */
export const isExcludedFromRetention = (labels: Readonly<Record<string, string>> | undefined): boolean =>
  labels?.[KEEP_LOGS_LABEL]?.trim().toLowerCase() === 'false'

/** Whether a retention is within its range, or 0 for none. */
export const isValidLogRetention = (seconds: number): boolean =>
  seconds === 0 || (seconds >= LOG_RETENTION_SECONDS_MIN && seconds <= LOG_RETENTION_SECONDS_MAX)

/** Parses the value of `--log-retention` into seconds; "off" is 0. @throws invalid `badLogRetention` */
export function parseLogRetention(text: string): number {
  const nanos = text.trim().toLowerCase() === 'off' ? 0 : parseNonNegativeDuration(text.trim())
  if (nanos !== null && isValidLogRetention(nanos / 1e9)) return Math.round(nanos / 1e9)
  throw invalid(
    'badLogRetention',
    `invalid log retention ${JSON.stringify(text)}: use a duration from 1m to 365d, such as 7d, or "off"`,
  )
}
