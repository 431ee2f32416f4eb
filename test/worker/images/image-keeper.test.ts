import test from 'ava'
import { nullLogger } from '../../../src/common/log.js'
import { ImageKeeper, type ImageKeeperModules } from '../../../src/worker/images/index.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

function keeperWith(ensureImage: ImageKeeperModules['ensureImage']) {
  const clock = new FakeClock(0)
  const keeper = new ImageKeeper({ intervalMs: 10, retryMsMax: 40 }, { clock, logger: nullLogger, ensureImage })
  return { clock, keeper }
}

test('a failed fetch is reported and retried less and less often, until it succeeds', async (t) => {
  const times: number[] = []
  const { clock, keeper } = keeperWith(async () => {
    if (times.push(clock.monotonic()) <= 4) throw new Error('no node has it')
  })
  keeper.keep(['app'])
  await clock.advance(100)
  t.deepEqual([keeper.errorOf(['db', 'app']), keeper.errorOf(['db'])], ['it lacks the image app: no node has it', ''])
  await clock.advance(30)
  t.deepEqual([times, keeper.errorOf(['app'])], [[0, 10, 30, 70, 110, 120, 130], ''])
})

test('four images are fetched at once, and one that is no longer kept is cancelled', async (t) => {
  const started: string[] = []
  const { clock, keeper } = keeperWith((reference, signal) => {
    started.push(reference)
    return new Promise((_, reject) => signal.addEventListener('abort', reject))
  })
  keeper.keep([...'abcdef'])
  await clock.advance(100)
  t.is(started.join(''), 'abcd')
  keeper.keep([...'bcdf'])
  await clock.advance(100)
  t.is(started.join(''), 'abcdf')
})
