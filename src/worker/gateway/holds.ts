// When this gateway holds a route, and until when. Pure.
import { holdPeriodMs, LONG_HOLD_MS } from '../../common/rules/request-hold.js'
import type { HoldStats } from './contract.js'
import { backendName } from './haproxy-maps.js'
import type { Backend, ProxyState } from './proxy-state.js'

/**
 * Returns the state with the expiry of each hold. A route is held while the leader asks for that, or it has no ready
 * server. Nothing extends a hold, and only another hold of the leader follows one that has expired.
 *
 * @param nowMs of the wall clock, which HAProxy compares with
 */
export function withHolds(state: ProxyState, previous: ProxyState | null, nowMs: number): ProxyState {
  const held = new Map(previous?.backends.filter((b) => b.heldUntilMs).map((b) => [b.domain + b.path, b]))
  const backends = state.backends.map((backend): Backend => {
    const { holdLimitMs, holdId, servers } = backend
    const isHeld = held.has(backend.domain + backend.path)
    if (!holdLimitMs || (!holdId && servers.some((s) => s.isReady && !(isHeld && s.isStarting)))) return backend
    const newUntilMs = Math.floor(nowMs) + holdPeriodMs(backend)
    const { heldUntilMs = newUntilMs, holdId: oldId } = held.get(backend.domain + backend.path) ?? {}
    const isRenewed = heldUntilMs <= nowMs && holdId !== undefined && holdId !== oldId
    return { ...backend, heldUntilMs: isRenewed ? newUntilMs : Math.min(heldUntilMs, newUntilMs) }
  })
  return { ...state, backends }
}

/** Returns the figures of a backend's hold; null if it has none. `held`: the result of `parseHeldRequests`. */
export function holdStats(
  backend: Backend,
  counts: { readonly held: ReadonlyMap<string, number>; readonly running: number; readonly nowMs: number },
): HoldStats | null {
  const { index, holdId = '', heldUntilMs } = backend
  if (heldUntilMs === undefined) return null
  return {
    id: heldUntilMs > counts.nowMs ? holdId : '',
    elapsedMs: counts.nowMs - (heldUntilMs - holdPeriodMs(backend)),
    heldRequests: counts.held.get(`${backendName(index)}/${heldUntilMs}`) ?? 0,
    runningRequests: counts.running,
  }
}

/** Whether the hold is an outage. One that no client has noticed is not. */
export const isLongHold = (hold: HoldStats | undefined): boolean =>
  hold !== undefined && hold.heldRequests > 0 && hold.elapsedMs >= LONG_HOLD_MS
