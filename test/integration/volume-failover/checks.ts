// Judges a round by what its clients have seen; pure.
import assert from 'node:assert/strict'

export interface Acknowledgement {
  readonly id: number
  /** The host that the request came from. */
  readonly client: string
  /** The host whose copy has stored the row. */
  readonly node: string
  readonly sentMs: number
  readonly receivedMs: number
}

/** @throws unless exactly these nodes have answered, each only after the last answer of the one before */
export function checkSingleWriter(all: readonly Acknowledgement[], nodes: readonly string[]): void {
  const found = all.map((a) => a.node).filter((node, i) => node !== all[i - 1]?.node)
  assert.deepEqual(found, nodes, `answers came from ${found.join(', ')} instead of ${nodes.join(', ')}`)
}

/**
 * Returns the time from the first lost row to the old home's last one.
 * @throws unless the lost rows are the old home's last ones, within the bound. Without a failover, none may be lost
 */
export function checkLoss(
  all: readonly Acknowledgement[],
  stored: ReadonlySet<number>,
  failover: { readonly from: string; readonly maxLossMs: number } | null,
): number {
  const lost = all.filter((a) => !stored.has(a.id))
  const [first] = lost
  if (!first) return 0
  assert.ok(failover && lost.every((a) => a.node === failover.from), `rows are lost: ${lost.map((a) => a.id).join()}`)
  const old = all.filter((a) => a.node === failover.from)
  const later = old.find((a) => a.sentMs > first.receivedMs && stored.has(a.id))
  assert.ok(!later, `row ${first.id} is lost, but the later row ${later?.id} is not`)
  const lossMs = old.at(-1)!.receivedMs - first.receivedMs
  assert.ok(
    lossMs <= failover.maxLossMs,
    `${lossMs} ms of writes are lost, above the bound of ${failover.maxLossMs} ms`,
  )
  return lossMs
}

/** The longest time without an acknowledgement in a period. */
export function longestGapMs(all: readonly Acknowledgement[], period: { fromMs: number; toMs: number }): number {
  const times = [period.fromMs, ...all.map((a) => a.receivedMs).filter((ms) => ms > period.fromMs), period.toMs]
  return Math.max(...times.slice(1).map((ms, i) => ms - times[i]!))
}

/** The longest run of these requests that was not acknowledged. */
export function mostMissedInARow(ids: readonly number[], all: readonly Acknowledgement[]): number {
  const acknowledged = new Set(all.map((a) => a.id))
  let [run, longest] = [0, 0]
  for (const id of ids) {
    run = acknowledged.has(id) ? 0 : run + 1
    longest = Math.max(longest, run)
  }
  return longest
}
