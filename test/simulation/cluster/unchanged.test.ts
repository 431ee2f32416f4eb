// Rule 2 of docs/internals/barriers.md: an unchanged volume needs no snapshot, and the others are limited.
import test, { type ExecutionContext } from 'ava'
import { losslessObstacle } from '../../../src/manager/failover/expected-loss.js'
import { SNAPSHOT_BURST } from '../../../src/worker/volumes/standby/spacing.js'
import { Snapshots } from './model/snapshots.js'
import { simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { barriers, Requests, untilLossless } from './workloads/barriers.js'
import { CARTS, carts, failover, pairOf, setLabel } from './workloads/failover.js'
import { gateway } from './workloads/gateway.js'

const needs = [{ ...failover, checks: failover.checks!.filter(({ name }) => name === 'fenced') }, gateway]

/** Runs the script once the requests have stopped changing the volume. */
function scenario(title: string, script: (t: ExecutionContext, sim: Simulation) => Promise<void>): void {
  test.serial(title, (t) =>
    simulate({ hosts: ['m1', 'm2', 'm3'], workloads: [{ ...barriers, needs }] }, async (sim) => {
      await sim.clock.sleep(5000)
      sim.state(Requests).areReadOnly = true
      await sim.clock.sleep(5000)
      await script(t, sim)
    }),
  )
}

/** Returns the snapshots and the answered requests of that time. */
async function observe(sim: Simulation, ms: number) {
  const [snapshots, requests] = [sim.state(Snapshots), sim.state(Requests)]
  const [sent, count] = [snapshots.sent, requests.all.length]
  await sim.clock.sleep(ms)
  return {
    sent: snapshots.sent - sent,
    answered: requests.all.slice(count).filter(({ waitedMs }) => waitedMs !== null),
  }
}

const markOf = (sim: Simulation): { requestedWallMs: number } => {
  const { directory } = pairOf(sim).standby.disk.inactive.get(carts(sim).standby!.copyId)!.record
  return JSON.parse(String(sim.files.get('fs/snapshots/standby.json', true, directory).data))
}

scenario('requests that change nothing cause no snapshot, and the standby stays current', async (t, sim) => {
  const marks = new Set<number>()
  const timer = sim.clock.every(100, () => void marks.add(markOf(sim).requestedWallMs))
  const { sent, answered } = await observe(sim, 120_000)
  timer.cancel()
  t.is(sent, 0)
  t.true(answered.length > 100 && answered.every(({ isAcknowledged, waitedMs }) => isAcknowledged && waitedMs! < 500))
  // Once in each interval of 10 s.
  t.true(marks.size >= 11 && marks.size <= 14, `${marks.size} marks`)
  t.is(losslessObstacle(sim.view(), carts(sim)), '')
  await pairOf(sim).home.powerOff(50_000)
  const [last] = sim.state(Requests).failovers
  t.deepEqual([last!.isLossless, sim.state(Requests).lostBy(last!)], [true, []])
})

scenario('both copies collect the snapshots that writes replace, and keep only one afterwards', async (t, sim) => {
  const { home, standby } = pairOf(sim)
  const copies = [home.disk.active.get(CARTS)!, standby.disk.inactive.get(carts(sim).standby!.copyId)!.record]
  const counts = (): number[] =>
    copies.map((c) => sim.files.get('fs/snapshots/standby', true, c.directory).entries!.size)
  sim.state(Requests).areReadOnly = false
  await sim.until('both have several', () => counts().every((count) => count > 2), 60_000)
  await sim.clock.sleep(60_000)
  t.true(counts().every((count) => count < 2 * SNAPSHOT_BURST))
  sim.state(Requests).areReadOnly = true
  await sim.clock.sleep(15_000)
  t.deepEqual(counts(), [1, 1])
})

scenario('a restart of either daemon needs no snapshot to be lossless again', async (t, sim) => {
  const { sent } = sim.state(Snapshots)
  for (const host of [pairOf(sim).standby, pairOf(sim).home]) {
    await host.restartDaemon()
    await sim.clock.sleep(10_000)
    await untilLossless(sim)
  }
  t.is(sim.state(Snapshots).sent, sent)
})

scenario('the standby of an unchanged volume grows with it', async (t, sim) => {
  const { directory } = pairOf(sim).standby.disk.inactive.get(carts(sim).standby!.copyId)!.record
  await setLabel(sim, 'shoal.size', '3G')
  t.is((await observe(sim, 30_000)).sent, 0)
  t.is(sim.files.get('volume.img', true, directory).sizeBytes, 3 * 2 ** 30)
})
