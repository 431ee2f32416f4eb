// What a client gets from the real HAProxy when a task closes its connection before it answers a write.
import http from 'node:http'
import http2 from 'node:http2'
import type { Socket } from 'node:net'
import { serverOptions } from '../../../src/worker/gateway/haproxy-config.js'
import { until } from '../../support/until.js'
import { bytesOf, clientsOf } from './exchange.js'
import { proxyTest, site } from './proxy-kit.js'

proxyTest(
  'a write whose task closes the connection gets 502, also on connections that were used before',
  async (t, kit) => {
    let socket: Socket
    let writes = 0
    const handle = (
      request: http.IncomingMessage | http2.Http2ServerRequest,
      response: { end(text: string): void },
    ) => {
      const own = request instanceof http.IncomingMessage ? request.socket : socket
      request.on('error', () => {}) // the connection is closed below
      if (request.method === 'GET') return response.end('ok')
      writes++
      request.resume().on('end', () => (request.url === '/reset' ? own.resetAndDestroy() : own.destroy()))
    }
    const h2c = http2.createServer(handle).prependListener('connection', (opened) => {
      socket = opened
    })
    await kit.apply([
      site('a.test', { port: await kit.listen(http.createServer(handle)) }),
      site('h2c.test', { port: await kit.listen(h2c), h2c: true }),
    ])
    let sent = 0
    for (const [version, send] of Object.entries(clientsOf(t, kit)))
      for (const host of ['a.test', 'h2c.test'])
        for (const [path, body] of [
          ['/close', 'x'],
          ['/reset', 'x'],
          ['/close', Buffer.alloc(300_000)],
        ] as const) {
          for (const _ of [1, 2]) t.is(String(await bytesOf(await send('/', { host }))), 'ok')
          const response = await send(path, { host, method: 'POST', body })
          t.is(response.status, 502, `${version} ${host}${path}`)
          await bytesOf(response)
          t.is(writes, ++sent)
        }
    if (!kit.isAtLeast('3.0')) return
    await until('all are logged', () => kit.log.match(/ a\.test "POST [^"]*" 502 /g)?.length === 6)
    t.is((await kit.proxy.stats()).find(({ domain }) => domain === 'a.test')!.responses['5xx'], 6)
  },
)

proxyTest("writes keep their client's connection, and reads share those to the task", async (t, kit) => {
  const ports = { GET: new Set<number>(), POST: new Set<number>() }
  const server = http.createServer((request, response) => {
    ports[request.method as 'GET' | 'POST'].add(request.socket.remotePort!)
    request.resume().on('end', () => response.end('ok'))
  })
  await kit.apply([site('a.test', { port: await kit.listen(server) })])
  const send = clientsOf(t, kit)['HTTP/1.1']
  for (const method of ['GET', 'POST'])
    for (let i = 0; i < 20; i++) {
      const response = await send('/', { method })
      t.not(response.headers.connection, 'close')
      await bytesOf(response)
    }
  t.true(ports.GET.size < 20)
  if (kit.isAtLeast('3.0')) t.is(ports.POST.union(ports.GET).size, 20 + ports.GET.size)
})

proxyTest('the gateway closes idle connections before a server with a timeout of 2 s does', async (t, kit) => {
  const count = 100
  const waiting: http.ServerResponse[] = []
  const server = http.createServer((_, response) => {
    if (waiting.push(response) === count) for (const one of waiting) one.end('ok')
  })
  let open = 0
  server.on('connection', (socket) => {
    open++
    socket.on('close', () => open--)
  })
  await kit.apply([site('a.test', { port: await kit.listen(server) })])
  const send = clientsOf(t, kit)['HTTP/2']
  await Promise.all(Array.from({ length: count }, async () => bytesOf(await send('/'))))
  await until('all connections are closed', () => open === 0)
  // Each purge closes half of the idle connections. The time follows from the setting, and not from this machine's speed.
  const delayMs = Number(/pool-purge-delay (\d+)ms/.exec(serverOptions({}))![1])
  t.true((Math.log2(10_000) + 2) * delayMs < 2000)
})
