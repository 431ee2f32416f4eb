// What gateways and standbys decide. The numbers are those of docs/internals/barriers.md, "Rules". Pure.
import { type BarrierTarget, FailoverRequest, type Volume } from '#proto'
import type { BarrierResult, BarrierTicket } from './contract.js'
import { GIVE_UP_MS, SILENCE_MS, WAIT_MAX_MS, WAIT_MIN_MS, WAIVE_AFTER_MS } from './options.js'

/** What a gateway knows of a volume. The times are of its monotonic clock. */
export interface TargetState {
  readonly target: BarrierTarget
  /** When the standby last answered a heartbeat, or else when the gateway learnt of this epoch. */
  readonly heardMs: number
  /** The last renewal of the lease that the home has reported. */
  readonly renewedMs: number
  /** Whether the home or the standby has said that this epoch ended without a failover. */
  readonly isDisarmed: boolean
  /** Whether the standby may rely on a heartbeat of this daemon or an earlier one. */
  readonly isReliedOn: boolean
}

/** Rules 4 and 5: how a response's wait ends without the standby's reply, or null if it goes on. */
export function decideResponse(
  { generation, beganMs }: BarrierTicket & { readonly beganMs: number },
  state: TargetState | undefined,
  nowMs: number,
): BarrierResult | null {
  if (!state) return 'disarmed'
  const { target, heardMs, renewedMs, isDisarmed, isReliedOn } = state
  if (target.failedGeneration >= generation) return 'failed'
  if (!target.isArmed || isDisarmed) return 'disarmed'
  // A gateway that cannot connect to either node must not fail writes.
  const isUnknown = !isReliedOn && nowMs > heardMs + SILENCE_MS + WAIVE_AFTER_MS
  if (!target.isFailingOver && (renewedMs > heardMs + SILENCE_MS || isUnknown)) return 'unreachable'
  if (nowMs > fencedMs(state)) return 'isolated'
  return nowMs > beganMs + WAIT_MAX_MS ? 'failed' : null
}

/** Rule 5: by when a home that was cut off with the gateway is fenced. */
export const fencedMs = ({ heardMs }: TargetState): number => heardMs + GIVE_UP_MS

/** Whether a gateway ignores a manager that is behind. The standby may still rely on its last heartbeat. */
export const isOutdated = (next: BarrierTarget, { target, heardMs }: TargetState, nowMs: number): boolean =>
  target.isArmed && next.epoch < target.epoch && nowMs <= heardMs + GIVE_UP_MS

/** A barrier on the standby. The times are of its monotonic clock. */
export interface Barrier {
  readonly receivedMs: number
  /** When the response began to wait. */
  readonly beganMs: number
}

/** Rule 2. `snapshotMs`: when the standby requested its newest snapshot. */
export const isStored = ({ receivedMs }: Barrier, snapshotMs: number): boolean => snapshotMs > receivedMs

/** Rule 3. A home that has failed renews nothing, so its last responses are never released. */
export const mayWaive = ({ beganMs }: Barrier, renewedMs: number, nowMs: number): boolean =>
  renewedMs >= beganMs + WAIVE_AFTER_MS && nowMs >= beganMs + WAIT_MIN_MS

/** Rule 4: the failover would discard the write. */
export const forbidsWaivers = ({ lease }: Volume): boolean => lease?.request === FailoverRequest.FAILOVER_MANUAL
