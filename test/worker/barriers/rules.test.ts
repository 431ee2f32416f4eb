import test from 'ava'
import { mayWaive } from '../../../src/worker/barriers/rules.js'

test('a barrier is waived after 4 s, and only if the home has renewed its lease after 2 s', (t) => {
  const barrier = { receivedMs: 0, beganMs: 0 }
  t.false(mayWaive(barrier, 2000, 3999))
  t.true(mayWaive(barrier, 2000, 4000))
  t.false(mayWaive(barrier, 1999, 20_000))
})
