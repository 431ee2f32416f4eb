import { Readable } from 'node:stream'
import test from 'ava'
import { Volume } from '#proto'
import { nullLogger, unavailable } from '../../../src/common/index.js'
import { type ReceiverModules, SnapshotReceiver } from '../../../src/worker/volumes/standby/receiver.js'
import type { SnapshotTransport } from '../../../src/worker/volumes/standby/transport.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

test('a refusal by the home ends when the first copy begins, but a failure of that copy stays', async (t) => {
  const clock = new FakeClock()
  let requests = 0
  const request: SnapshotTransport['request'] = async (_volume, _request, store) => {
    if (requests++ === 0) throw unavailable('unknownStandby', 'the home does not know this node as its standby')
    await store({ id: 'first' } as never, Readable.from([]))
  }
  const receive = async (): Promise<void> => {
    await clock.sleep(60_000)
    throw unavailable('connectionLost', 'lost the connection')
  }
  const volume = { ...Volume.create(), spec: { annotations: { name: 'data', labels: {} } }, standby: { copyId: 'c' } }
  const receiver = new SnapshotReceiver(
    volume as Volume,
    {
      ...{ clock, logger: nullLogger, snapshotTransport: { request }, onStatus() {}, onStored() {} },
      copies: { snapshots: { newest: () => null, receive } },
    } as unknown as ReceiverModules,
  )
  const codes = []
  for (const ms of [1, 30_000, 60_000]) {
    await clock.advance(ms)
    codes.push(receiver.error?.code)
  }
  t.deepEqual(codes, ['unknownStandby', undefined, 'connectionLost'])
})
