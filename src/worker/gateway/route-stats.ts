// The counters of a route, from those of HAProxy's backend and server slots. Pure.
import type { RouteStats } from './contract.js'
import { backendName } from './haproxy-maps.js'
import type { ClientResponses } from './haproxy-responses.js'
import type { StatsRow } from './haproxy-socket.js'
import { holdStats } from './holds.js'
import type { Backend } from './proxy-state.js'

/** One reading of HAProxy's statistics and tables. */
interface Counters {
  readonly stats: ReadonlyMap<string, StatsRow>
  readonly responses: ReadonlyMap<string, ClientResponses>
  /** The result of `parseHeldRequests`; null if no route is held. */
  readonly held: ReadonlyMap<string, number> | null
  readonly nowMs: number
}

/** Returns the counters of a backend's route; null if the process does not have the backend. */
export function routeStats(backend: Backend, { stats, responses, held, nowMs }: Counters): RouteStats | null {
  const { index, domain, path, checkPath, closureId } = backend
  const own = stats.get(backendName(index))
  if (!own) return null
  const names = backend.servers.map((_, slot) => `${backendName(index)}/s${slot}`)
  const servers = backend.servers.map((server, slot) => {
    const row = stats.get(names[slot]!)
    return { ...server, errors: row ? (row.responses['5xx'] ?? 0) + row.connectErrors + row.responseErrors : 0 }
  })
  const answered = names.flatMap((name) => responses.get(name) ?? [])
  const running = Math.max(0, own.active - sum(answered.map((r) => r.openStreams)))
  const hold = held && holdStats(backend, { held, running, nowMs })
  return {
    ...own,
    domain,
    path,
    servers,
    taskRequests: sum(names.map((name) => stats.get(name)?.requests ?? 0)),
    taskResponses: sum(answered.map((r) => r.successes + r.errors + r.repeatedErrors)),
    ...(checkPath && { checkPath }),
    ...(closureId && { isClosed: true }),
    ...(hold && { hold }),
  }
}

const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0)
