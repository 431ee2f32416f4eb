import type { BarrierTarget, GatewayStatus, TaskResponses } from '#proto'
import type { RoutePaths } from '../../common/api/rehearsal.js'
import type { BackendStats } from './haproxy-socket.js'
import type { DesiredState, Server } from './proxy-state.js'

/** What a proxy that serves reports. */
export type ProxyStatus = Pick<GatewayStatus, 'revision' | 'domainsVersion' | 'proxyVersion' | 'rejected'> &
  Partial<Pick<GatewayStatus, 'lacksLua' | 'closureIds'>>

/** What /.shoal/health answers. `partial` fails only the strict check. */
export type GatewayHealth = 'ok' | 'partial' | 'unreachable'

/** A server slot of a route. */
export interface ServerStats extends Server {
  /** The 5xx responses, failed connects and invalid responses of all tasks that have had the slot. */
  readonly errors: number
}

/** The counters of one route on this gateway. */
export interface RouteStats extends BackendStats {
  readonly domain: string
  /** The route's path, or "" for the whole domain. */
  readonly path: string
  /** The path of the route's check, if it has one. */
  readonly checkPath?: string
  /** Whether the route is closed to clients. */
  readonly isClosed?: true
  readonly servers?: readonly ServerStats[]
  /** How many requests its tasks have got, with those of the gateway itself. */
  readonly taskRequests?: number
  /** How many responses its tasks have begun to send to clients. */
  readonly taskResponses?: number
  /**
   * The figures of the route's hold. They are present while there is a reason to hold the route, also after the hold
   * has expired.
   */
  readonly hold?: HoldStats
}

/** The hold of one route. */
export interface HoldStats {
  /** The id of the leader's hold; "" if it has expired here, or the route only lacks a ready task. */
  readonly id: string
  readonly elapsedMs: number
  /** How many requests have waited in it. */
  readonly heldRequests: number
  /** How many requests the route's tasks are still answering. Streams do not count, since they would not end. */
  readonly runningRequests: number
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
  /** The volumes of the state that it serves. */
  readonly barrierTargets?: readonly BarrierTarget[]
  /** It may run the configuration of another version of Shoal, whose barriers a standby cannot rely on. */
  readonly isOutdated?: boolean
  waitForExit(signal: AbortSignal): Promise<void>
  stats(): Promise<RouteStats[]>
  /** Reads how many requests each task has answered since the last call. Never rejects. */
  countResponses?(): Promise<void>
  /** Returns those readings, each only once. */
  takeResponses?(): TaskResponses[]
  /** Returns the paths that visitors have requested most often since the proxy was started or reloaded. */
  visitedPaths?(): Promise<RoutePaths[]>
  /** Sets what the gateway's health path answers. It never rejects, and after a failure the next call tries again. */
  setHealth?(health: GatewayHealth): Promise<void>
  /**
   * Requests a path from one of the route's tasks: by default its check path, or else its root. Resolves with the status;
   * null if the proxy cannot be asked.
   */
  check(route: Pick<RouteStats, 'domain' | 'path'>, signal: AbortSignal, path?: string): Promise<number | null>
  /** Returns the ids of the server slots with these task addresses whose only running requests are streams. */
  findStreamServers?(addresses: ReadonlySet<string>): Promise<string[]>
  /** Closes the connections of such a slot. */
  closeStreamServer?(id: string): Promise<void>
}
