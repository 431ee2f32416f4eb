import test from 'ava'
import { PauseHistory } from '../../src/runtime/volume/pause-history.js'
import { needsAnotherFlush, needsFlush } from '../../src/runtime/volume/volume-image.js'

const MINUTE_MS = 60_000

test('a flush is left out only soon after a snapshot, with little to write and to free', (t) => {
  const small = { sinceSnapshotMs: 300, deletionMs: 20, unwrittenBytes: 100_000 }
  t.false(needsFlush(small))
  for (const large of [{ sinceSnapshotMs: Infinity }, { deletionMs: 500 }, { unwrittenBytes: 50_000_000 }])
    t.true(needsFlush({ ...small, ...large }), JSON.stringify(large))
})

test('a flush is repeated while it is long and gets shorter, within a limit of time and of repetitions', (t) => {
  const cases: [number[], boolean][] = [
    [[10], false],
    [[2000], true],
    [[2000, 400], true],
    [[2000, 400, 20], false],
    [[400, 400], false],
    [[3000], false],
    [[600, 500, 400, 300, 200, 100], false],
  ]
  for (const [flushesMs, expected] of cases) t.is(needsAnotherFlush(flushesMs), expected, flushesMs.join())
})

test('the longest pauses are those of the last 15 minutes, and the totals stay', (t) => {
  const history = new PauseHistory()
  history.add('freeze', 900, 0)
  history.add('freeze', 20, 10 * MINUTE_MS)
  history.add('write', 300.4, 10 * MINUTE_MS)
  const totals = { freezes: 2, frozenMs: 920, isSlow: false }
  t.deepEqual(history.status(14 * MINUTE_MS), { ...totals, longestFreezeMs: 900, longestWriteMs: 300 })
  t.deepEqual(history.status(15 * MINUTE_MS), { ...totals, longestFreezeMs: 20, longestWriteMs: 300 })
})

test('a volume is slow after long pauses in five minutes, and until the last one has left the window', (t) => {
  const history = new PauseHistory()
  for (let second = 0; second < 50; second += 5) history.add('write', 4000, 1000 * second)
  for (const minute of [2, 4, 6]) history.add('freeze', 2000, minute * MINUTE_MS)
  history.add('write', 1999, 7 * MINUTE_MS)
  t.false(history.status(7 * MINUTE_MS).isSlow)
  history.add('write', 2000, 8 * MINUTE_MS)
  t.true(history.status(8 * MINUTE_MS).isSlow)
  t.true(history.status(22 * MINUTE_MS).isSlow)
  t.false(history.status(23 * MINUTE_MS).isSlow)
})
