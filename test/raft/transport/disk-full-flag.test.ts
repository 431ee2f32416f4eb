import test from 'ava'
import { RaftMessage } from '#proto'
import { fromWire, toWire } from '../../../src/raft/transport/wire.js'

const HEARTBEAT_RESPONSE = 9

test('the flag of a full disk is sent with a message, and is absent from those of older members', (t) => {
  const older = fromWire(RaftMessage.create({ type: HEARTBEAT_RESPONSE }))!
  t.false('isDiskFull' in older)
  const bytes = RaftMessage.encode(toWire({ ...older, isDiskFull: true }))
  t.like(fromWire(RaftMessage.decode(bytes)), { type: 'MsgHeartbeatResp', isDiskFull: true })
})

test('the flag of lost entries survives the wire, and is absent otherwise', (t) => {
  const plain = fromWire(RaftMessage.create({ type: HEARTBEAT_RESPONSE }))!
  t.false('hasLostEntries' in plain)
  const bytes = RaftMessage.encode(toWire({ ...plain, hasLostEntries: true }))
  t.like(fromWire(RaftMessage.decode(bytes)), { hasLostEntries: true })
})
