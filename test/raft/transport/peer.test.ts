import { PassThrough } from 'node:stream'
import test from 'ava'
import type { ClientOptions } from '../../../src/common/grpc/rpc.js'
import { nullLogger, seededRng } from '../../../src/common/index.js'
import { Peer } from '../../../src/raft/transport/peer.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

test('a member is dialled every 5 s until its host answers, and may then be slow with the handshake', async (t) => {
  const clock = new FakeClock()
  const dials: ClientOptions[] = []
  let closed = 0
  const call = () => Object.assign(new PassThrough({ objectMode: true }), { cancel() {} })
  const member = { raftId: 2, nodeId: 'm2', address: '192.0.2.2:2377' }
  const peer = new Peer(member, {
    dial(options) {
      dials.push(options)
      return { makeClientStreamRequest: call, makeServerStreamRequest: call, close: () => closed++ } as never
    },
    identity: () => ({ key: '', cert: '', ca: '' }),
    clock,
    rng: seededRng(1),
    logger: nullLogger,
    self: () => ({ ...member, raftId: 1 }),
    unreachable() {},
    removed() {},
  })
  t.teardown(() => peer.close())
  await clock.advance(10_000)
  t.deepEqual([dials.length, closed], [3, 2])
  dials[0]!.onTcpConnected!()
  await clock.advance(5000)
  t.is(dials.length, 4)
  dials[3]!.onTcpConnected!()
  await clock.advance(9000)
  t.is(dials.length, 4)
})
