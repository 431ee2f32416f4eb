import test from 'ava'
import { RaftMessage } from '#proto'
import { fromWire, toWire } from '../../../src/raft/transport/wire.js'
import { makeMessage } from '../core/make-message.js'

test('a received entry does not keep the buffer that it arrived in', (t) => {
  const entries = [{ term: 1, index: 1, type: 'normal' as const, data: Buffer.alloc(100, 7) }]
  const encoded = RaftMessage.encode(toWire(makeMessage({ type: 'MsgApp', to: 2, from: 1, entries })))
  const received = Buffer.alloc(65_536)
  received.set(encoded)
  const { data } = fromWire(RaftMessage.decode(received.subarray(0, encoded.length)))!.entries[0]!
  t.deepEqual(data, entries[0]!.data)
  t.is(data.buffer.byteLength, 100)
})
