import test from 'ava'
import { TokenBuckets } from '../../src/common/token-bucket.js'

test('each key has its burst, then the rate, and a cost above the capacity waits for a full bucket', (t) => {
  let nowMs = 0
  const buckets = new TokenBuckets({ burst: 4, perSecond: 2 }, { monotonic: () => nowMs })
  const taken = (key: string): number => Array.from({ length: 10 }).filter(() => buckets.take(key)).length
  t.deepEqual([taken('a'), taken('b')], [4, 4])
  for (let i = 0; i < 200; i++) buckets.take(`other${i}`)
  nowMs += 1000
  t.is(taken('a'), 2)
  t.false(buckets.take('b', 100))
  nowMs += 60_000
  t.true(buckets.take('b', 100))
  t.deepEqual([taken('a'), taken('b')], [4, 0])
})
