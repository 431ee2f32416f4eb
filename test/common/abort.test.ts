import { getEventListeners } from 'node:events'
import test from 'ava'
import { withAnySignal } from '../../src/common/index.js'

test('withAnySignal passes the first reason on, and leaves no listener behind', async (t) => {
  const [stopping, request] = [new AbortController(), new AbortController()]
  const signals = [stopping.signal, request.signal]
  await withAnySignal(signals, async (signal) => {
    t.false(signal.aborted)
    request.abort('cancelled')
    t.is(signal.reason, 'cancelled')
  })
  t.is(await withAnySignal(signals, async (signal) => signal.reason), 'cancelled')
  await t.throwsAsync(withAnySignal(signals, () => Promise.reject(new Error('failed'))))
  t.deepEqual(getEventListeners(stopping.signal, 'abort'), [])
})
