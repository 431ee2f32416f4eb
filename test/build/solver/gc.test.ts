import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { BuildCache } from '../../../src/build/solver/cache.js'
import { GarbageCollector } from '../../../src/build/solver/gc.js'
import { nullLogger, systemClock, timerOf } from '../../../src/common/index.js'
import { newHost } from '../../runtime/image-kit.js'

test('after the last build the cache is brought below its limit, the least recently used first', async (t) => {
  const host = await newHost(t, { buildCache: { isOff: false, keepBytes: 2500, policies: [] } })
  const { store } = host.images
  let now = 1_000_000
  const timers: { fn: () => void; isCancelled: boolean }[] = []
  const clock = {
    ...systemClock,
    now: () => now++,
    after: (_ms: number, fn: () => void) => {
      const timer = { fn, isCancelled: false }
      timers.push(timer)
      return timerOf(() => {
        timer.isCancelled = true
      })
    },
  }
  const cache = new BuildCache(store.cached, clock)
  const keep = async (key: string): Promise<string> => {
    const draft = await cache.layers.begin()
    writeFileSync(join(draft.path, 'f'), 'x'.repeat(1000))
    return cache.commit(draft, { type: 'regular', description: key, key, parents: [] })
  }
  await keep('old')
  const used = await keep('used')
  const held = await keep('held')
  await keep('newest')
  cache.find('used')
  cache.hold([held])
  const collector = new GarbageCollector({ cache, store, clock, logger: nullLogger })
  collector.schedule()
  collector.schedule()
  t.deepEqual(
    timers.map((timer) => timer.isCancelled),
    [true, false],
  )
  await collector.collect()
  t.deepEqual(
    (await collector.usage()).map((r) => r.id),
    [used, held],
  )
  t.is(cache.find('old'), null)

  // A newer result with the same key: the one before is found by nobody.
  const again = await keep('used')
  await collector.collect()
  t.deepEqual(
    (await collector.usage()).map((r) => r.id),
    [held, again],
  )
  await collector.stop()
})
