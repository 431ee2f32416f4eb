import test from 'ava'
import { dialGrpc } from '../../src/common/grpc/index.js'
import { type Clock, nullLogger } from '../../src/common/index.js'
import { RaftJoinClient } from '../../src/manager/raft-join.js'
import { freePort } from '../support/free-port.js'
import { ManagerLab } from './lab.js'

test('a manager that the leader cannot connect to gives up its join long before the deadline', async (t) => {
  t.timeout(120_000)
  const lab = await ManagerLab.create(1)
  t.teardown(() => lab.close())
  const remote = lab.managers[0]!.address
  const identity = await lab.ca.join({ remote, token: (await lab.cluster()).rootCa!.managerToken, availability: 0 })
  let nowMs = 0
  const sleep = async (): Promise<void> => {
    nowMs += 5000
  }
  const client = new RaftJoinClient({
    dial: dialGrpc,
    advertiseAddress: `127.0.0.1:${await freePort()}`,
    identity: () => identity,
    clock: { monotonic: () => nowMs, sleep } as unknown as Clock,
    logger: nullLogger,
    signal: new AbortController().signal,
  })
  await t.throwsAsync(client.join([remote]), { code: 'joinerUnreachable', message: /behind NAT/ })
  t.true(nowMs <= 20_000, `after ${nowMs} ms`)
})
