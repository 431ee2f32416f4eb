import test from 'ava'
import { sizeForRetention } from '../../../src/manager/volumes/point-reach.js'

const [MINUTE_MS, DAY_MS] = [60_000, 86_400_000]
const agesMs = [3, 8, 13, 18, 28, 38, 48, 68].map((minutes) => minutes * MINUTE_MS)
const estimate = (dataBytes: number, usedBytes: number, retentionMs = DAY_MS): number =>
  Math.round(sizeForRetention({ dataBytes, usedBytes, agesMs }, retentionMs))

test('the size for a retention grows with it, and with the space that the present points hold', (t) => {
  t.true(estimate(100, 170, DAY_MS / 4) < estimate(100, 170))
  t.true(estimate(100, 130) < estimate(100, 170))
})

test('points that hold nothing need no space, and none needs more than the data', (t) => {
  t.is(estimate(100, 100), 141)
  // A day has 17 points, each of which holds all data here.
  t.is(estimate(100, 900), Math.round((18 * 100 * 1.1) / 0.78))
})

test('the estimate covers the space that pgbench has needed for a day of points, and is not far above it', (t) => {
  // docs/performance.md: an hour of points makes 1.59 times the data, and a day 4.4 times.
  const neededBytes = 440 / 0.78
  t.true(estimate(100, 159) > neededBytes && estimate(100, 159) < 2 * neededBytes, `${estimate(100, 159)}`)
})
