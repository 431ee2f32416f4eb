import type { GatewayStatus } from '#proto'
import type { BackendStats } from './haproxy-socket.js'
import type { DesiredState } from './proxy-state.js'

/** What a proxy that serves reports. */
export type ProxyStatus = Omit<GatewayStatus, 'error' | 'failingRoutes'>

/** The counters of one route on this gateway. */
export interface RouteStats extends BackendStats {
  readonly domain: string
  /** "" for the whole domain. */
  readonly path: string
  /** Set if the route has a check. */
  readonly checkPath?: string
}

/** The reverse proxy of a gateway node. Calls of `apply` and `remove` must not overlap. */
export interface GatewayProxy {
  /**
   * Makes the proxy run and serve the state. With null, it keeps serving the last one, which an earlier daemon may have
   * applied; the result is null if there is none. @throws with a message for operators
   */
  apply(desired: DesiredState | null, signal: AbortSignal): Promise<ProxyStatus | null>
  /** Stops the proxy, and removes its files and keys. Idempotent. */
  remove(): Promise<void>
  readonly isRunning: boolean
  waitForExit(signal: AbortSignal): Promise<void>
  stats(): Promise<RouteStats[]>
  /** Requests the route's check path from one of its tasks. Resolves with the status; null if the proxy cannot be asked. */
  check(route: Pick<RouteStats, 'domain' | 'path'>, signal: AbortSignal): Promise<number | null>
}
