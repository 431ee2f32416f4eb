import test from 'ava'
import { nullLogger } from '../../../src/common/index.js'
import { TimerDelay } from '../../../src/raft/node-timer-delay.js'

test('a late timer shows for at least a minute, and is logged if it could cause an election', (t) => {
  const warnings: unknown[] = []
  const logger = { ...nullLogger, warn: (_: string, fields?: unknown) => void warnings.push(fields) }
  const delay = new TimerDelay({ tickMs: 100, electionTick: 10 }, logger)
  let nowMs = 59_000
  const fire = (afterMs: number, times = 1): void => {
    for (let i = 0; i < times; i++) {
      nowMs += afterMs
      delay.fired(nowMs)
    }
  }
  fire(100, 3)
  t.is(delay.longestMs, 0)
  fire(400)
  t.is(delay.longestMs, 300)
  t.deepEqual(warnings, [])
  fire(1600)
  fire(1300)
  t.deepEqual(warnings, [{ ms: 1500 }])
  fire(100, 600)
  t.is(delay.longestMs, 1500)
  fire(100, 600)
  t.is(delay.longestMs, 0)
})

test('timers that keep being late lengthen the election timeout for 30 s, and one long pause does not', (t) => {
  const delay = new TimerDelay({ tickMs: 100, electionTick: 10 }, nullLogger)
  let nowMs = 0
  const ticksAfter = (count: number, intervalMs: number): number => {
    for (let i = 0; i < count; i++) {
      nowMs += intervalMs
      delay.fired(nowMs)
    }
    return delay.starvationTicks
  }
  t.is(ticksAfter(100, 150), 0)
  t.is(ticksAfter(1, 9000), 0)
  t.is(ticksAfter(7, 300), 15)
  t.is(ticksAfter(301, 100), 0)
})
