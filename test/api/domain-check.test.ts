// The request of `shoal.domain.check` that a node sends to a task.
import { once } from 'node:events'
import http from 'node:http'
import http2 from 'node:http2'
import { type AddressInfo, connect, createServer, type Server } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import { sendRequest } from '../../src/api/routes/domain-check.js'

async function check(t: ExecutionContext, server: Server, H2C: boolean, signal = new AbortController().signal) {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  const { port: Port } = server.address() as AddressInfo
  const request = { Port, Path: '/up?a=1', Host: 'a.test', HTTPS: true, H2C }
  return (await sendRequest(connect(Port, '127.0.0.1'), request, signal)).status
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

  test(`a page by ${name} is read for its assets, also if it does not end`, async (t) => {
    const server: Server = H2C ? http2.createServer() : http.createServer()
    server.on('request', ({ url }, response) => {
      if (url === '/') return response.writeHead(302, { location: '/a/' }).end()
      response.writeHead(200, { 'content-type': 'text/html; charset=utf-8' }).write('<script src=b.js></script>')
      return url === '/a/' ? response.end() : response.write(' '.repeat(600_000))
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    t.teardown(() => void server.close())
    const { port: Port } = server.address() as AddressInfo
    const read = async (Path: string) => {
      const request = { Port, Path, Host: 'a.test', HTTPS: true, H2C, ReadsPage: true }
      return (await sendRequest(connect(Port, '127.0.0.1'), request, new AbortController().signal)).page
    }
    t.deepEqual(await read('/'), { Location: '/a/', IsHTML: false, Assets: [] })
    for (const path of ['/a/', '/a/endless'])
      t.deepEqual((await read(path))?.Assets, [{ URL: 'https://a.test/a/b.js', IsScript: true }])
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
