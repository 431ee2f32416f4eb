import { ResponseCounts, type TaskResponses } from '#proto'
import { RESPONSES_AGE_MAX_MS, USAGE_REPORT_RESPONSES_MAX } from '../../common/rules/usage.js'
import { backendName } from './haproxy-maps.js'
import { responsesSince, type ServerCounters } from './haproxy-responses.js'
import type { ProxyState } from './proxy-state.js'

interface Reading {
  readonly monotonicMs: number
  readonly byTask: ReadonlyMap<string, ResponseCounts>
}

/** Returns the task of each server slot that has one, by BACKEND/SERVER. */
export const tasksByServer = ({ backends }: ProxyState): Map<string, string> =>
  new Map(
    backends.flatMap(({ index, servers }) =>
      servers.flatMap(({ taskId }, slot) => (taskId ? [[`${backendName(index)}/s${slot}`, taskId] as const] : [])),
    ),
  )

/** Turns the counters of the proxy's server slots into the responses of tasks. */
export class ResponseMeter {
  /** Null until the first reading of a process that an earlier daemon has started. */
  #counters: ReadonlyMap<string, ServerCounters> | null = null
  #readings: Reading[] = []

  /** To be called for each new process of the proxy, whose counters start at 0. */
  reset(): void {
    this.#counters = new Map()
  }

  /** Attributes the increase of each counter to the task that has the slot in `state`. */
  add(counters: ReadonlyMap<string, ServerCounters>, state: ProxyState, monotonicMs: number): void {
    const previous = this.#counters
    this.#counters = counters
    if (!previous) return
    const byTask = new Map<string, ResponseCounts>()
    for (const [server, taskId] of tasksByServer(state)) {
      const current = counters.get(server)
      if (!current) continue
      const increase = responsesSince(previous.get(server), current)
      for (const outcome of ['successes', 'errors', 'repeatedErrors'] as const) {
        if (increase[outcome] === 0) continue
        const counts = byTask.get(taskId) ?? ResponseCounts.create()
        counts[outcome] += increase[outcome]
        byTask.set(taskId, counts)
      }
    }
    this.#readings = this.#readings.filter((reading) => monotonicMs - reading.monotonicMs <= RESPONSES_AGE_MAX_MS)
    if (byTask.size > 0) this.#readings.push({ monotonicMs, byTask })
  }

  /** Returns the responses since the last call, the oldest first. */
  take(nowMs: number): TaskResponses[] {
    return this.#readings
      .splice(0)
      .flatMap(({ monotonicMs, byTask }) =>
        [...byTask].map(([taskId, counts]) => ({ taskId, counts, ageMs: Math.round(nowMs - monotonicMs) })),
      )
      .slice(-USAGE_REPORT_RESPONSES_MAX)
  }
}
