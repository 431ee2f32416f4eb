// Upgrades and reboots while the leader's wall clock is set ahead or back.

import test from 'ava'
import { OperationState, StepPhase } from '#proto'
import { ignoresClockSteps } from '../support/clock-steps.js'
import { DAY_MS, MaintenanceCluster, MINUTE_MS, reboot, upgradeTo } from './cluster.js'

async function ahead(): Promise<MaintenanceCluster> {
  const c = await MaintenanceCluster.of('w1', 'w2')
  c.clock.offsetMs = 30 * DAY_MS
  return c
}

test('a reboot completes, whenever the clock is set back during it', async (t) => {
  for (let afterMs = 0; afterMs < 100_000; afterMs += 10_000) {
    const c = await ahead()
    await c.api.start(reboot())
    await c.clock.advance(afterMs)
    c.clock.offsetMs = 0
    t.is(await c.finish(), OperationState.OPERATION_COMPLETED, `after ${afterMs} ms`)
    t.deepEqual(c.did('reboot'), ['w1', 'w2'])
  }
})

test('a node that does not return pauses the reboot, and its alerts wait no longer than usual', async (t) => {
  const c = await ahead()
  c.failures.set('reboot w1', null)
  await c.api.start(reboot())
  await c.until(() => c.did('reboot').length > 0)
  c.clock.offsetMs = 0
  await c.clock.advance(2_000)
  t.true(c.node('w1').maintenanceRequest!.deadlineMs <= c.clock.now() + 15 * MINUTE_MS)
  t.is(await c.finish(), OperationState.OPERATION_PAUSED)
})

test('the wait for another node ends', async (t) => {
  const c = await ahead()
  await c.api.start(reboot())
  await c.until(() => c.operation.steps[0]!.stableSinceMs > 0)
  await c.lose('w2')
  await c.until(() => c.operation.steps[0]!.phase === StepPhase.STEP_DONE)
  c.clock.offsetMs = 0
  t.is(await c.finish(), OperationState.OPERATION_PAUSED)
})

test('an upgrade is finalized a week after the clock was set back', async (t) => {
  const c = await ahead()
  await c.run(upgradeTo('0.2.1'))
  c.clock.offsetMs = 0
  await c.clock.advance(MINUTE_MS)
  const leftMs = (await c.api.status()).unfinalized!.finalizeMs - c.clock.now()
  t.true(leftMs <= 7 * DAY_MS && leftMs >= 7 * DAY_MS - MINUTE_MS, `${leftMs} ms`)
})

test('a reboot and its deadlines ignore steps of the clock', (t) =>
  ignoresClockSteps(t, ahead, async (c) => {
    t.is(await c.run(reboot()), OperationState.OPERATION_COMPLETED)
  }))

test('a clock that is ahead does not finalize an upgrade', (t) =>
  ignoresClockSteps(t, ahead, async (c) => {
    t.is(await c.run(upgradeTo('0.2.1')), OperationState.OPERATION_COMPLETED)
    await c.clock.advance(MINUTE_MS)
    t.truthy((await c.api.status()).unfinalized)
  }))

test('an older leader finds the deadline of a step as a wall time', async (t) => {
  const c = await ahead()
  await c.api.start(reboot())
  t.is(c.operation.steps[0]!.deadlineMs, c.clock.now() + 15 * MINUTE_MS)
})
