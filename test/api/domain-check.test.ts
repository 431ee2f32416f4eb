// The request of `shoal.domain.check` that a node sends to a task.
import { once } from 'node:events'
import http from 'node:http'
import http2 from 'node:http2'
import { type AddressInfo, connect, createServer, type Server } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import { requestStatus } from '../../src/api/routes/domain-check.js'

async function check(t: ExecutionContext, server: Server, H2C: boolean, signal = new AbortController().signal) {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  const { port: Port } = server.address() as AddressInfo
  return requestStatus(connect(Port, '127.0.0.1'), { Port, Path: '/up?a=1', Host: 'a.test', HTTPS: true, H2C }, signal)
}

for (const [name, H2C] of [
  ['HTTP/1.1', false],
  ['h2c', true],
] as const) {
  test(`a check by ${name} has the domain's headers, and does not wait for the body`, async (t) => {
    const server: Server = H2C ? http2.createServer() : http.createServer()
    server.on('request', ({ url, headers }, response) => {
      t.deepEqual(
        [url, headers.host ?? headers[':authority'], headers['x-forwarded-proto']],
        ['/up?a=1', 'a.test', 'https'],
      )
      response.writeHead(503).write('endless')
    })
    t.is(await check(t, server, H2C), 503)
  })

  test(`a check by ${name} ends if the task closes the connection, or does not answer`, async (t) => {
    const closing = createServer((socket) =>
      socket
        .on('error', () => {})
        .end()
        .resume(),
    )
    await t.throwsAsync(check(t, closing, H2C))
    const abort = new AbortController()
    const silent = createServer((socket) => socket.on('error', () => {}).once('data', () => abort.abort()))
    await t.throwsAsync(check(t, silent, H2C, abort.signal), { name: 'AbortError' })
  })
}

test('a check accepts a response whose lines end without CR, as a gateway does', async (t) => {
  const server = createServer((socket) =>
    socket.on('error', () => {}).once('data', () => socket.end('HTTP/1.1 200 OK\n\n')),
  )
  t.is(await check(t, server, false), 200)
})
