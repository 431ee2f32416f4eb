import { setImmediate } from 'node:timers/promises'
import test from 'ava'
import { Volume, VolumeLease } from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import { HomeLeases } from '../../../src/worker/failover/home.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

/** Whether an armed home follows the leader's obstacle within four seconds, if its disk writes like this. */
async function asksToDisarm(save: () => Promise<void>): Promise<boolean> {
  const clock = new FakeClock()
  const fence = { volumeId: 'v', name: 'db', copyId: 'c', leaseId: 'l', key: 'k', standbyAddress: '', epoch: 1 }
  const lease = VolumeLease.create({ id: 'l', obstacle: 'the managers would lose their quorum with m2' })
  const volume = Volume.create({ id: 'v', copyId: 'c', isArmed: true, failoverEpoch: 1, lease })
  const home = new HomeLeases({
    clock,
    logger: nullLogger,
    state: { volumes: new Map([['v', volume]]), isSynced: true } as never,
    copies: { get: () => ({ cluster: { copyId: 'c' } }) } as never,
    fenceStore: { load: async () => new Map([['v', fence]]), save, remove: async () => {} },
    containersOf: () => [],
  })
  await home.load()
  const status = { grantedEpoch: 1, sinceGrantMs: 0, hasVolumeFailed: false, fenceError: '' }
  for (let second = 0; second < 4; second++) {
    if (home.plan()[0]!.evaluate(status, '').obstacle) return true
    await setImmediate()
    await clock.advance(1000)
  }
  return false
}

test('a home whose disk has failed stays armed, and one whose disk is full or stalled does not', async (t) => {
  t.false(await asksToDisarm(() => Promise.reject(new Error('EIO: i/o error'))))
  t.true(await asksToDisarm(async () => {}))
  t.true(await asksToDisarm(() => Promise.reject(new Error('ENOSPC: no space left on device'))))
  t.true(await asksToDisarm(() => new Promise(() => {})))
})
