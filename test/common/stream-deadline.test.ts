import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import test from 'ava'
import { Reach } from '#proto'
import { dialGrpc, openBidi, withConnectDeadline } from '../../src/common/grpc/index.js'
import { readStream } from '../../src/manager/logs/read-stream.js'

test('a stream fails if its server accepts the connection and never completes the handshake', async (t) => {
  const server = createServer((socket) => socket.on('error', () => {}).resume())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const client = dialGrpc({ address: `127.0.0.1:${(server.address() as AddressInfo).port}`, identity: null })
  t.teardown(() => {
    client.close()
    server.close()
  })
  const call = withConnectDeadline(client, openBidi(client, Reach.Open), 100)
  await t.throwsAsync(readStream(call, new AbortController().signal).next(), { code: 'managerSilent' })
})
