// Node.js before and from version 26 deliver the body of an upgrade request differently. This tests the running one.
import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import test from 'ava'
import { readUpgradeBody } from '../../src/api/upgrade-body.js'
import { listen } from './serve.js'

const HEADERS = 'POST / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n'

for (const [title, body, first, later] of [
  ['comes with the headers', '{"a":1}', '{"a":1}input', ''],
  ['comes after the headers', '{"a":1}', '', '{"a":1}input'],
  ['is split', '{"a":1}', '{"a"', ':1}input'],
  ['is empty', '', 'in', 'put'],
] as const)
  test(`a body that ${title} is read, and the input after it stays in the socket`, async (t) => {
    const server = createServer().listen(0, '127.0.0.1')
    t.teardown(() => void server.close())
    await once(server, 'listening')
    const client = connect({ port: (server.address() as AddressInfo).port, host: '127.0.0.1', allowHalfOpen: true })
    t.teardown(() => void client.destroy())
    server.on('upgrade', (request, stream, head) => {
      client.end(later)
      void readUpgradeBody(request, { stream, head, bytesMax: 100 }).then((read) => {
        // As the routes do, this reads only after other work.
        request.socket.pause().write(`${read}|`, () => request.socket.pipe(request.socket))
      })
    })
    client.write(`${HEADERS}Content-Length: ${body.length}\r\n\r\n${first}`)
    t.is(Buffer.concat(await client.toArray()).toString(), `${body}|input`)
  })

test('an upgrade waits for the response that still owns the connection', async (t) => {
  const server = await listen(t, {}, { host: '127.0.0.1', port: 0 })
  const client = connect({ port: (server.address() as AddressInfo).port, host: '127.0.0.1' })
  t.teardown(() => void client.destroy())
  const ping = 'GET /_ping HTTP/1.1\r\nHost: 127.0.0.1\r\n'
  client.write(`${ping}\r\n${ping}Connection: Upgrade\r\nUpgrade: tcp\r\n\r\n`)
  const responses = Buffer.concat(await client.toArray()).toString()
  t.deepEqual(responses.match(/HTTP\/1.1 \d+/g), ['HTTP/1.1 200', 'HTTP/1.1 200'])
})
