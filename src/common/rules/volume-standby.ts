import { goDuration, parseNonNegativeDuration } from '../duration.js'
import { invalid } from '../errors.js'
import { printable } from '../printable.js'
import type { OptionalLabels } from './labels.js'
import type { LossJson } from './loss-text.js'
import { CLAIM_AFTER_MS, CLAIM_AFTER_MS_MIN } from './volume-failover.js'
import { isAutomatic, type ProtectionJson } from './volume-protection.js'
import { labelledSizeBytes, SIZE_LABEL } from './volume-size.js'

/** The label that asks for a standby, with the interval of its snapshots. */
export const STANDBY_LABEL = 'shoal.standby'
/** The label that lets the interval lengthen under heavy writes. */
export const MAX_INTERVAL_LABEL = 'shoal.standby.max-interval'
/** The label that allows an automatic failover. */
export const MAX_LOSS_LABEL = 'shoal.failover.max-loss'
/** The label that shortens the wait before an automatic failover. */
export const FAILOVER_AFTER_LABEL = 'shoal.failover.after'
/** The label that makes the responses to writes wait for the standby. */
export const LOSSLESS_LABEL = 'shoal.failover.lossless'

const DURATIONS = {
  [STANDBY_LABEL]: { minMs: 1000, maxMs: 3_600_000, hint: 'an interval such as 10s, from 1s to 1h' },
  [MAX_INTERVAL_LABEL]: { minMs: 1000, maxMs: 3_600_000, hint: 'an interval such as 1m, from 1s to 1h' },
  [MAX_LOSS_LABEL]: { minMs: 60_000, maxMs: 86_400_000, hint: 'a duration such as 2m, from 1m to 24h' },
  [FAILOVER_AFTER_LABEL]: {
    minMs: CLAIM_AFTER_MS_MIN,
    maxMs: CLAIM_AFTER_MS,
    hint: 'a duration such as 30s, from 20s to 1m',
  },
} as const
/** The labels of a standby, of which each needs the one before it. */
const KEYS = [STANDBY_LABEL, MAX_LOSS_LABEL, FAILOVER_AFTER_LABEL] as const
/** The bound on a loss includes the home's lease and the transfer of a snapshot. */
const MAX_LOSS_MARGIN_MS = 30_000

/** Returns the interval between a standby's snapshots, or 0 if the labels ask for no standby or are invalid. */
export const standbyIntervalMs = (labels: OptionalLabels): number => durationMs(labels, STANDBY_LABEL) ?? 0

/**
 * Returns the longest interval between a standby's snapshots, or 0 if the labels ask for a fixed interval or are
 * invalid.
 */
export const standbyMaxIntervalMs = (labels: OptionalLabels): number =>
  standbyIntervalMs(labels) && (durationMs(labels, MAX_INTERVAL_LABEL) ?? 0)

/** Returns the most that an automatic failover may lose, or 0 if the labels allow none or are invalid. */
export const failoverMaxLossMs = (labels: OptionalLabels): number =>
  standbyIntervalMs(labels) && (durationMs(labels, MAX_LOSS_LABEL) ?? 0)

/** Returns the wait before an automatic failover, or 0 if the labels ask for the default or are invalid. */
export const failoverAfterMs = (labels: OptionalLabels): number =>
  failoverMaxLossMs(labels) && (durationMs(labels, FAILOVER_AFTER_LABEL) ?? 0)

/** Returns the value of shoal.failover.lossless, or null without a valid one. */
export function losslessLabel(labels: OptionalLabels): boolean | null {
  const text = labels?.[LOSSLESS_LABEL]?.trim().toLowerCase()
  return text === 'true' || text === 'false' ? text === 'true' : null
}

/** Returns the age of its newest snapshot beyond which a standby is behind. */
export const standbyAgeMaxMs = (labels: OptionalLabels): number =>
  Math.max(60_000, 3 * standbyIntervalMs(labels), 3 * standbyMaxIntervalMs(labels))

/** The age that a longer interval must not cause: the standby would soon be behind, or refuse an automatic failover. */
export const standbyAgeLimitMs = (labels: OptionalLabels): number =>
  Math.min(standbyAgeMaxMs(labels), (failoverMaxLossMs(labels) || Infinity) - MAX_LOSS_MARGIN_MS)

/** Formats a duration, rounded up to whole seconds, as in "1m7s". */
export const secondsText = (ms: number): string => goDuration(Math.ceil(ms / 1000) * 1e9)

const badLabel = (labels: OptionalLabels, key: string, why: string): Error =>
  invalid('badStandbyLabel', `label ${key}=${printable(labels?.[key] ?? '', 80)}: ${why}`)

/** Checks the labels of a standby and of its failover. @throws invalid `badStandbyLabel` */
export function checkStandbyLabels(labels: OptionalLabels): void {
  const refuse = (key: string, why: string): Error => badLabel(labels, key, why)
  for (const key of KEYS)
    if (durationMs(labels, key) === null) throw refuse(key, `give ${DURATIONS[key].hint}, or none`)
  const [intervalMs, maxLossMs] = [standbyIntervalMs(labels), durationMs(labels, MAX_LOSS_LABEL)]
  if (intervalMs && !labelledSizeBytes(labels)) throw refuse(STANDBY_LABEL, `add a size, such as ${SIZE_LABEL}=40G`)
  if (!maxLossMs && durationMs(labels, FAILOVER_AFTER_LABEL))
    throw refuse(FAILOVER_AFTER_LABEL, `allow an automatic failover, such as with ${MAX_LOSS_LABEL}=2m`)
  if (!maxLossMs && losslessLabel(labels))
    throw refuse(LOSSLESS_LABEL, `allow an automatic failover, such as with ${MAX_LOSS_LABEL}=2m`)
  checkMaxIntervalLabel(labels)
  if (!maxLossMs) return
  if (!intervalMs) throw refuse(MAX_LOSS_LABEL, `add a standby, such as ${STANDBY_LABEL}=10s`)
  const minMs = intervalMs + MAX_LOSS_MARGIN_MS
  if (maxLossMs < minMs) throw refuse(MAX_LOSS_LABEL, `give at least ${secondsText(minMs)}, or lower ${STANDBY_LABEL}`)
}

/** Checks the label for a standby's longest interval. @throws invalid `badStandbyLabel` */
export function checkMaxIntervalLabel(labels: OptionalLabels): void {
  const refuse = (why: string): Error => badLabel(labels, MAX_INTERVAL_LABEL, why)
  const maxMs = durationMs(labels, MAX_INTERVAL_LABEL)
  if (maxMs === null) throw refuse(`give ${DURATIONS[MAX_INTERVAL_LABEL].hint}, or none`)
  if (maxMs === 0) return
  const minMs = standbyIntervalMs(labels)
  if (!minMs) throw refuse(`add a standby, such as ${STANDBY_LABEL}=10s`)
  if (maxMs < minMs) throw refuse(`give at least ${secondsText(minMs)}, or lower ${STANDBY_LABEL}`)
  const limitMs = standbyAgeLimitMs(labels)
  if (maxMs > limitMs)
    throw refuse(
      `give at most ${secondsText(limitMs)}, or raise ${MAX_LOSS_LABEL} to ${secondsText(maxMs + MAX_LOSS_MARGIN_MS)}`,
    )
}

/** Says what an update turns off by leaving out labels, as an older stack file does. The value `none` needs no warning. */
export function droppedStandbyWarnings(volume: string, before: OptionalLabels, after: OptionalLabels): string[] {
  const dropped = KEYS.filter((key) => durationMs(before, key) && after?.[key] === undefined)
  const [first] = dropped
  if (!first || !KEYS.slice(0, KEYS.indexOf(first)).every((key) => durationMs(after, key))) return []
  const lost = ['standby', 'automatic failover', 'shorter wait before a failover'][KEYS.indexOf(first)]
  const labels = dropped.map((key) => `${key}=${printable(before![key]!)}`).join(' and ')
  return [
    `volume ${volume} loses its ${lost}: to keep that, restore the label${dropped.length > 1 ? 's' : ''} ${labels}`,
  ]
}

/** Parses a duration label. Returns 0 without the label or with `none`, and null if it is invalid. */
function durationMs(labels: OptionalLabels, key: keyof typeof DURATIONS): number | null {
  const text = labels?.[key]?.trim().toLowerCase() ?? 'none'
  if (text === 'none') return 0
  const ms = Math.round((parseNonNegativeDuration(text) ?? 0) / 1e6)
  return ms >= DURATIONS[key].minMs && ms <= DURATIONS[key].maxMs ? ms : null
}

/** The state of a standby. It is `copying` while it has no snapshot yet, and `down` while its node is down. */
export type StandbyState = 'copying' | 'ready' | 'behind' | 'down'

/** The field `Standby` of a volume in `GET /shoal/volumes`. */
export interface StandbyJson {
  readonly NodeID: string
  readonly Hostname: string
  readonly State: StandbyState
  /**
   * The time since the newest snapshot was requested. It is null without a snapshot, or if the node does not answer.
   */
  readonly AgeSeconds: number | null
  readonly Armed: boolean
  /** Set if the volume asks for write barriers: whether a failover would lose no acknowledged write now, and else why. */
  readonly Lossless?: boolean
  readonly LosslessError?: string
  /** Why it receives no snapshots, or could not run the tasks; otherwise "". */
  readonly Error: string
}

/** The field `LastFailover` of a volume in `GET /shoal/volumes`. */
export interface FailoverJson extends Omit<LossJson, 'Unbounded'> {
  readonly Time: string
  /** The host names of the former home and, in the next field, of the new one. */
  readonly From: string
  readonly To: string
  /** The most that the failover has lost, or null if no bound is known. */
  readonly MaxLossSeconds: number | null
  readonly Automatic: boolean
}

/** Describes a standby, as in "w2, 7s behind, armed". */
export function standbyText(standby: StandbyJson, protection?: ProtectionJson | null): string {
  const { Hostname, State, AgeSeconds, Armed, Lossless } = standby
  const age = AgeSeconds === null ? State : `${secondsText(AgeSeconds * 1000)} behind`
  const armed = `, armed${Lossless === undefined ? '' : Lossless ? ', lossless' : ', not lossless'}`
  return `${Hostname}, ${age}${isAutomatic(standby, protection) ? armed : Armed ? ', no automatic failover' : ''}`
}
