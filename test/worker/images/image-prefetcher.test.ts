import test from 'ava'
import { nullLogger } from '../../../src/common/log.js'
import { ImagePrefetcher, type ImagePrefetcherModules } from '../../../src/worker/images/index.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

function keeperWith(ensureImage: ImagePrefetcherModules['ensureImage']) {
  const clock = new FakeClock(0)
  const prefetcher = new ImagePrefetcher({ intervalMs: 10, retryMsMax: 40 }, { clock, logger: nullLogger, ensureImage })
  return { clock, prefetcher }
}

test('a failed fetch is reported and retried less and less often, until it succeeds', async (t) => {
  const times: number[] = []
  const { clock, prefetcher } = keeperWith(async () => {
    if (times.push(clock.monotonic()) <= 4) throw new Error('no node has it')
  })
  prefetcher.keep(['app'])
  await clock.advance(100)
  t.deepEqual(
    [prefetcher.errorOf(['db', 'app']), prefetcher.errorOf(['db'])],
    ['it lacks the image app: no node has it', ''],
  )
  await clock.advance(30)
  t.deepEqual([times, prefetcher.errorOf(['app'])], [[0, 10, 30, 70, 110, 120, 130], ''])
})

test('four images are fetched at once, and one that is no longer kept is cancelled', async (t) => {
  const started: string[] = []
  const { clock, prefetcher } = keeperWith((reference, signal) => {
    started.push(reference)
    return new Promise((_, reject) => signal.addEventListener('abort', reject))
  })
  prefetcher.keep([...'abcdef'])
  await clock.advance(100)
  t.is(started.join(''), 'abcd')
  prefetcher.keep([...'bcdf'])
  await clock.advance(100)
  t.is(started.join(''), 'abcdf')
})
