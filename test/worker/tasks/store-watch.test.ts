import test from 'ava'
import { StoreSettings } from '#proto'
import { watchStores } from '../../../src/worker/tasks/store-watch.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

/** Watches a task for ten minutes. Returns what was reported, and whether the watch has ended by itself. */
async function watch(persistenceAt: (ms: number) => string): Promise<[string[], boolean]> {
  const [clock, abort, reports] = [new FakeClock(0), new AbortController(), [] as StoreSettings[][]]
  const hasEnded = watchStores({
    clock,
    signal: abort.signal,
    reported: () => reports.at(-1) ?? [],
    async read() {
      const persistence = persistenceAt(clock.monotonic())
      if (persistence === 'paused') throw new Error('the container is paused')
      return persistence ? [StoreSettings.create({ persistence })] : []
    },
    onChange: (stores) => reports.push(stores),
  }).then(
    () => true,
    () => false,
  )
  for (let seconds = 0; seconds < 600; seconds += 10) await clock.advance(10_000)
  abort.abort()
  return [reports.map(([store]) => store!.persistence), await hasEnded]
}

test('each change of a setting is reported once, and a task without a data store is left alone', async (t) => {
  const byMinute = ['', 'write-ahead', 'write-ahead', 'write-ahead', 'write-ahead', 'write-ahead', 'paused']
  const changing = await watch((ms) => byMinute[Math.floor(ms / 60_000)] ?? 'postgres-asynchronous')
  t.deepEqual(changing, [['write-ahead', 'postgres-asynchronous'], false])
  t.deepEqual(await watch(() => ''), [[], true])
})
