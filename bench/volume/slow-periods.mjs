// Explains the periods in which transactions were slow: what the daemon did, and where the server's processes waited.
import { readFileSync } from 'node:fs'

/** A transaction is slow from this latency on. */
export const SLOW_MS = 100
/** What a blocked process waits for, by the functions in its kernel stack. The first match counts. */
const WAITS = [
  ['metadata space', /reserve_bytes|reserve_ticket/],
  ['a btrfs commit', /wait_current_trans|wait_for_commit|btrfs_commit_transaction/],
  ['fsync', /sync_file|fsync/],
  ['a read', /read/],
  ['other I/O', /btrfs|folio|page/],
]

/** Records what happens during a run. All times are in ms since 1970, as in pgbench's log. */
export class Timeline {
  #events = []
  #waits = []

  /** Records each call of an asynchronous method as an event. */
  trace(object, method, name) {
    const [original, events] = [object[method], this.#events]
    object[method] = async function (...args) {
      const event = { name, beginMs: Date.now(), endMs: Infinity }
      events.push(event)
      try {
        return await original.apply(this, args)
      } finally {
        event.endMs = Date.now()
      }
    }
  }

  /** Records what the blocked processes of a cgroup wait for now. */
  sampleWaits(cgroup) {
    const found = new Set()
    for (const pid of readFileSync(`${cgroup}/cgroup.procs`, 'utf8').trim().split('\n'))
      try {
        if (!/\) D /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))) continue
        const stack = readFileSync(`/proc/${pid}/stack`, 'utf8')
        // A frozen process has the same state. The event "freeze" covers it.
        if (!/refrigerator|freez|get_signal/.test(stack))
          found.add(WAITS.find(([, pattern]) => pattern.test(stack))?.[0])
      } catch {
        // The process has exited.
      }
    for (const name of found) if (name) this.#waits.push({ name, timeMs: Date.now() })
  }

  /** Returns the time that each kind of event has taken since `startMs`. */
  totals(startMs) {
    return sums(this.#events, ({ beginMs, endMs }) => Math.min(endMs, Date.now()) - Math.max(beginMs, startMs))
  }

  describeWork(beginMs, endMs) {
    const events = sums(this.#events, (e) => Math.min(endMs, e.endMs) - Math.max(beginMs, e.beginMs))
    return `during ${events.map(([name, ms]) => `${name} (${Math.round(ms)} ms)`).join(', ') || "none of the daemon's work"}`
  }

  /** Returns one line for each slow period, with its time since `startMs`. */
  describe(transactions, startMs) {
    return slowPeriods(transactions).map(({ beginMs, endMs, count, slowestMs }) => {
      const waits = sums(this.#waits, ({ timeMs }) => Number(timeMs >= beginMs && timeMs <= endMs))
      return [
        `${((beginMs - startMs) / 1000).toFixed(1)} s: ${count} transactions, up to ${Math.round(slowestMs)} ms`,
        this.describeWork(beginMs, endMs),
        ...(waits.length > 0 ? [`blocked on ${waits.map(([name, n]) => `${name} (${n} samples)`).join(', ')}`] : []),
      ].join('; ')
    })
  }
}

/** Adds up the positive values by name, and returns the largest sum first. */
function sums(items, amountOf) {
  const totals = new Map()
  for (const item of items) if (amountOf(item) > 0) totals.set(item.name, (totals.get(item.name) ?? 0) + amountOf(item))
  return [...totals].sort(([, a], [, b]) => b - a)
}

/** Merges the slow transactions that overlap. */
function slowPeriods(transactions) {
  const slow = transactions.filter(({ latencyMs }) => latencyMs > SLOW_MS)
  const periods = []
  for (const { endMs, latencyMs } of slow.sort((a, b) => a.endMs - a.latencyMs - (b.endMs - b.latencyMs))) {
    const beginMs = endMs - latencyMs
    if (!(periods.at(-1)?.endMs >= beginMs)) periods.push({ beginMs, endMs, count: 0, slowestMs: 0 })
    const period = periods.at(-1)
    period.endMs = Math.max(period.endMs, endMs)
    period.slowestMs = Math.max(period.slowestMs, latencyMs)
    period.count++
  }
  return periods
}
