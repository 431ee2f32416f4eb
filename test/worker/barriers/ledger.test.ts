import test from 'ava'
import { BarrierLedger } from '../../../src/worker/barriers/ledger.js'

/** Returns how long after `nowMs` the ledger next asks for a snapshot. */
function pauseMs(ledger: BarrierLedger, nowMs: number): number {
  let ms = 0
  while (!ledger.needsSnapshot(0, nowMs + ms)) ms += 1000
  return ms
}

test('each further waiver lasts twice as long, but slow snapshots delay only the next attempt', (t) => {
  const ledger = new BarrierLedger('id', [], 0)
  ledger.waive(0)
  t.is(pauseMs(ledger, 0), 5000)
  for (const requestedMs of [10_000, 30_000, 50_000]) {
    ledger.snapshotStored(requestedMs, requestedMs + 3000)
    t.deepEqual([ledger.isWaived, pauseMs(ledger, requestedMs + 3000)], [true, 12_000])
  }
  ledger.snapshotStored(70_000, 100_000)
  t.is(pauseMs(ledger, 100_000), 60_000)
  ledger.snapshotStored(160_000, 161_000)
  t.false(ledger.isWaived)
  ledger.waive(170_000)
  t.is(pauseMs(ledger, 170_000), 10_000)
})

test('a gateway that lets the ends of streams pass keeps a failover from being lossless', (t) => {
  for (const coversStreams of [true, false]) {
    const ledger = new BarrierLedger('id', ['home'], 0)
    const echo = ledger.heartbeat('home', { term: 'a', echo: '', coversStreams }, 1000)
    ledger.heartbeat('home', { term: 'a', echo, coversStreams }, 1500)
    t.is(ledger.isLossless({ homeId: 'home', grantedMs: 2000, snapshotMs: 1200 }), coversStreams)
    t.like(ledger.report(1200, 2000), { isReady: coversStreams, silentGatewayIds: [] })
  }
})

test('waivers last once they add up to five minutes, until there has been none for ten', (t) => {
  const ledger = new BarrierLedger('id', [], 0)
  const lastsAt = (seconds: number): boolean => ledger.report(0, seconds * 1000).isWaiverLasting
  for (const beganS of [0, 400]) {
    ledger.waive(beganS * 1000)
    ledger.snapshotStored((beganS + 119) * 1000, (beganS + 120) * 1000)
    t.like(ledger.report(0, (beganS + 120) * 1000), { isWaiverLasting: false, lastWaiverMs: 120_000 })
  }
  ledger.waive(800_000)
  t.deepEqual([859, 860].map(lastsAt), [false, true])
  ledger.snapshotStored(899_000, 900_000)
  t.deepEqual([1500, 1501].map(lastsAt), [true, false])
})
