import type { RouteStats } from './contract.js'

/** How many of a route's tasks are tried in one round. */
const TASKS_MAX = 16

/** Resolves with the addresses that have answered. */
export type Ping = (addresses: readonly string[]) => Promise<ReadonlySet<string>>

/** The routes that have ready tasks, of which none answers. The kernel answers a ping, so applications see no probes. */
export async function findUnreachable(routes: readonly RouteStats[], ping: Ping): Promise<readonly RouteStats[]> {
  let silent = routes.filter((route) => addressesOf(route).length > 0)
  for (const count of [1, TASKS_MAX]) {
    if (silent.length === 0) break
    const answered = await ping([...new Set(silent.flatMap((route) => sample(addressesOf(route), count)))])
    silent = silent.filter((route) => !addressesOf(route).some((address) => answered.has(address)))
  }
  return silent
}

const addressesOf = ({ servers = [] }: RouteStats): string[] => servers.flatMap((s) => (s.isReady ? s.address : []))

/** Evenly spread, since neighbouring slots often belong to one node. */
const sample = (all: readonly string[], count: number): string[] =>
  all.filter((_, i) => i % Math.ceil(all.length / count) === 0)
