import { EventEmitter } from 'node:events'
import test from 'ava'
import { clientGone, releaseRequest } from '../../src/api/streams.js'

test('the requests of a kept connection leave no listener behind, and the last one notices its end', (t) => {
  const socket = new EventEmitter()
  for (let i = 0; i < 20; i++) {
    const request = { raw: { socket } } as never
    t.is(clientGone(request), clientGone(request))
    releaseRequest(request)
  }
  t.is(socket.listenerCount('close'), 0)
  const signal = clientGone({ raw: { socket } } as never)
  t.false(signal.aborted)
  socket.emit('close')
  t.true(signal.aborted)
})
