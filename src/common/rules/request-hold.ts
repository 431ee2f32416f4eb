// The label that makes gateways hold requests during a restart (docs/reference/holds.md).
import { parseDuration } from '../duration.js'
import { badLabel, quoted } from './domain-route.js'

/** How long requests may wait, or `none`. */
export const HOLD_LABEL = 'shoal.domain.hold'
/** The range of the label, in ms. A request that waits must stay below the gateway's timeouts of 10 minutes. */
const LIMIT_MS = { min: 1_000, max: 300_000 } as const
export const HOLD_MS_MAX = LIMIT_MS.max
/** The least time for which a planned restart holds a request of a service without the label, in ms. */
export const DEFAULT_HOLD_MS = 60_000
/** A hold that lasts this long is an outage, in ms. Errors have to go on for as long. */
export const LONG_HOLD_MS = 15_000

/** A hold is this multiple of the expected restart, which may be slower than the last one. */
const EXPECTED_TIME_FACTOR = 1.5

/** Returns how long a request may wait in a planned restart that is expected to take `restartMs`, in ms. */
export const expectedHoldMs = (restartMs: number): number =>
  Math.min(HOLD_MS_MAX, Math.max(DEFAULT_HOLD_MS, Math.ceil((restartMs * EXPECTED_TIME_FACTOR) / 1000) * 1000))

/** Returns for how long a route's hold accepts new requests, in ms. Each of them then has the whole limit. */
export const holdPeriodMs = (route: { readonly holdLimitMs?: number; readonly isRestartPlanned?: boolean }): number =>
  route.isRestartPlanned ? HOLD_MS_MAX : (route.holdLimitMs ?? 0)

/** Whether the value turns holds off. */
export const isNoHold = (value: string | undefined): boolean => value?.trim().toLowerCase() === 'none'

/** Returns the limit that a value of the label sets, in ms; 0 if it sets none. */
export function holdMsOf(value: string | undefined): number {
  const ms = Math.round((parseDuration(value?.trim() ?? '') ?? 0) / 1e6)
  return ms >= LIMIT_MS.min && ms <= LIMIT_MS.max ? ms : 0
}

/** Checks a value of the label. @throws invalid `badLabel` */
export function checkHoldValue(value: string): void {
  if (!isNoHold(value) && holdMsOf(value) === 0)
    throw badLabel(HOLD_LABEL, `${quoted(value)} is not a duration from 1s to 5m: give one such as 30s, or none`)
}
