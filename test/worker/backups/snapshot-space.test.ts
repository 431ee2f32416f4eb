import test from 'ava'
import { whileSpaceLasts } from '../../../src/worker/backups/snapshot-space.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

for (const [atStart, enough, tooLittle] of [
  [500, 100, 99],
  [60, 30, 29],
] as const)
  test(`a backup that began with ${atStart} of 1000 available ends at ${tooLittle}`, async (t) => {
    const clock = new FakeClock()
    const status = { sizeBytes: 1000, usedBytes: 0, availableBytes: Number(atStart), mountError: '' }
    const sizes = { refresh: async () => new Map([['db', status]]) }
    await whileSpaceLasts({ clock, sizes, signal: new AbortController().signal }, 'db', async (signal) => {
      for (const available of [enough, tooLittle]) {
        status.availableBytes = available
        await clock.advance(1000)
        t.is(signal.aborted, available === tooLittle)
      }
    })
  })
