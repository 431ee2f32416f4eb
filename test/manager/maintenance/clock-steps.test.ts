// Upgrades and reboots while the wall clocks are set ahead or back.
import { OperationState, StepPhase } from '#proto'
import { STABLE_MS } from '../../../src/manager/maintenance/options.js'
import { DAY_MS, MINUTE_MS } from '../../simulation/cluster/scripted-cluster.js'
import { reboot, testOn, upgradeTo } from './script.js'

const MONTH_MS = 30 * DAY_MS

for (const [direction, stepMs] of Object.entries({ ahead: MONTH_MS, back: -MONTH_MS }))
  for (const hasElections of [false, true])
    testOn(
      'm1',
      `steps ${direction} change no wait, and finalize nothing${hasElections ? ', with elections' : ''}`,
      async (t, c) => {
        const { clock } = c.sim
        clock.every(3700, () => c.setClocks(stepMs * c.sim.next('clock step')))
        for (const request of [reboot({ allowDowntime: true }), upgradeTo('0.2.1')]) {
          await c.api.start(request)
          let verifyingMs = 0
          const timer = clock.every(100, () => {
            if (c.step('m1').phase === StepPhase.STEP_VERIFYING) verifyingMs += 100
          })
          t.is(await c.finish({ hasElections }), OperationState.OPERATION_COMPLETED)
          timer.cancel()
          t.true(verifyingMs >= STABLE_MS && verifyingMs < STABLE_MS + 5000, `${verifyingMs} ms`)
        }
        await c.skip(MINUTE_MS)
        t.deepEqual(c.actions, ['reboot m1', 'download m1', 'install m1'])
        t.truthy((await c.api.status()).unfinalized)
      },
    )

testOn(
  'w1',
  'a node that does not return pauses the reboot, and its alerts wait no longer than usual',
  async (t, c) => {
    c.setClocks(MONTH_MS)
    c.failures.set('reboot w1', null)
    await c.api.start(reboot())
    await c.until(() => c.did('reboot').length > 0)
    c.setClocks(0)
    await c.settle()
    t.true(c.node('w1').maintenanceRequest!.deadlineMs <= c.now() + 15 * MINUTE_MS)
    t.is(await c.finish(), OperationState.OPERATION_PAUSED)
  },
)

testOn('w1 w2', 'the wait for another node ends', async (t, c) => {
  c.setClocks(MONTH_MS)
  await c.api.start(reboot())
  await c.until(() => c.step('w1').stableSinceMs > 0)
  await c.disconnect('w2')
  await c.until(() => c.step('w1').phase === StepPhase.STEP_DONE)
  c.setClocks(0)
  t.is(await c.finish(), OperationState.OPERATION_PAUSED)
})

testOn('m1', 'an upgrade is finalized a week after the clock was set back', async (t, c) => {
  c.setClocks(MONTH_MS)
  await c.run(upgradeTo('0.2.1'))
  c.setClocks(0)
  await c.skip(40_000)
  const leftMs = (await c.api.status()).unfinalized!.finalizeMs - c.now()
  t.true(leftMs <= 7 * DAY_MS && leftMs >= 7 * DAY_MS - MINUTE_MS, `${leftMs} ms`)
})

testOn('w1', 'an older leader finds the deadline of a step as a wall time', async (t, c) => {
  c.setClocks(MONTH_MS)
  await c.api.start(reboot())
  t.true(Math.abs(c.step('w1').deadlineMs - c.now() - 15 * MINUTE_MS) < 1000)
})
