import test from 'ava'
import { clockSkewMinutes } from '../../../src/manager/dispatcher/clock-skew.js'

test('a skew counts from five minutes on, and jitter does not change the stored value', (t) => {
  const cases: [seconds: number, stored: number, expected: number][] = [
    [299, 0, 0],
    [300, 0, 5],
    [-600, 0, -10],
    [290, 5, 5],
    [335, 5, 5],
    [230, 5, 0],
    [1, 2880, 0],
  ]
  for (const [seconds, stored, expected] of cases) t.is(clockSkewMinutes(seconds * 1000, stored), expected)
})
