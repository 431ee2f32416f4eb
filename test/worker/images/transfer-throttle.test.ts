import test from 'ava'
import { type Clock, timerOf } from '../../../src/common/index.js'
import { throttled } from '../../../src/worker/images/transfer-throttle.js'

/** The pauses in a transfer whose chunks block the event loop for these times, in ms. With `isIdle`, timers fire between them. */
async function pausesOf(durations: readonly number[], { isIdle = false } = {}): Promise<number[]> {
  const pauses: number[] = []
  let nowMs = 0
  let fire = (): void => {}
  const clock: Partial<Clock> = {
    monotonic: () => nowMs,
    every(_, callback) {
      fire = callback
      return timerOf(() => {})
    },
    async sleep(ms) {
      pauses.push(ms)
      nowMs += ms
    },
  }
  async function* chunks(): AsyncGenerator<number> {
    yield* durations
  }
  for await (const ms of throttled(chunks(), clock as Clock)) {
    nowMs += ms
    if (isIdle) fire()
  }
  return pauses
}

test('a transfer pauses only after timers were late, and for at most two seconds', async (t) => {
  t.deepEqual(await pausesOf([50, 50, 50, 50], { isIdle: true }), [])
  t.deepEqual(await pausesOf([50, 50, 50, 50]), [320, 320])
  t.deepEqual(await pausesOf([5000, 1, 1], { isIdle: true }), [2000])
})
