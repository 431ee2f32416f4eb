// What waiting requests cost in the real HAProxy, and that a hold changes neither them nor their responses.
import { once } from 'node:events'
import http2 from 'node:http2'
import { connect, createServer } from 'node:net'
import test from 'ava'
import { heldBytesMax } from '../../../src/worker/gateway/haproxy-hold-script.js'
import { HELD_BODY_BYTES, HELD_MEMORY_SHARE, HELD_REQUEST_BYTES } from '../../../src/worker/gateway/options.js'
import { until } from '../../support/until.js'
import { HeldSite } from './hold-kit.js'
import { type ProxyKit, proxyTest } from './proxy-kit.js'

const MIB = 1024 * 1024

function limitMemory(kit: ProxyKit, bytes: number): void {
  kit.proxy = kit.newProxy(bytes / HELD_MEMORY_SHARE)
}

test("waiting requests get a share of a small node's memory, and 512 MiB on a large one", (t) => {
  const limitsMib = [1, 2, 8, 64].map((gib) => heldBytesMax(gib * 1024 * MIB) / MIB)
  t.deepEqual(limitsMib, [64, 128, 512, 512])
})

proxyTest('uploads above the limit of memory get 503, and small requests use what is left', async (t, kit) => {
  const limitBytes = 10 * (HELD_REQUEST_BYTES + HELD_BODY_BYTES) + HELD_REQUEST_BYTES + 100
  limitMemory(kit, limitBytes)
  const site = await HeldSite.start(kit, { holdId: 'h1' })
  const [before, body] = [await site.memoryBytes(), Buffer.alloc(8 * MIB)]
  const uploads = Array.from({ length: 10 }, (_, i) => site.post(`/${i}`, body))
  await site.untilWaiting(10)
  const refused = site.open('/refused', { 'content-length': body.length }).on('error', () => {})
  refused.flushHeaders()
  t.is((await once(refused, 'response'))[0].statusCode, 503)
  refused.destroy()
  const small = site.post('/small')
  await site.untilWaiting(11)
  t.is(await site.post('/late'), 503)
  t.true((await site.memoryBytes()) - before < limitBytes)
  await site.apply()
  t.deepEqual(await Promise.all([small, ...uploads]), Array(11).fill(200))
  t.is(site.received.filter(({ bytes }) => bytes === body.length).length, 10)

  await site.apply({ holdId: 'h2' })
  const next = site.post('/next', body)
  await site.untilWaiting(1)
  await site.apply()
  t.is(await next, 200)
})

proxyTest('an HTTP/2 body of unknown length counts against the limit once it is large', async (t, kit) => {
  limitMemory(kit, 2 * MIB)
  const site = await HeldSite.start(kit, { holdId: 'h1' })
  const post = async (path: string, bytes: number): Promise<number> => {
    const session = http2.connect(`http://127.0.0.1:${kit.ports.http}`).on('error', () => {})
    t.teardown(() => session.destroy())
    const stream = session.request({ ':authority': 'a.test', ':path': path, ':method': 'POST' }).on('error', () => {})
    return (await once(stream.end(Buffer.alloc(bytes)), 'response'))[0][':status']
  }
  const small = ['/1', '/2', '/3'].map((path) => post(path, 1000))
  await site.untilWaiting(3)
  t.is(await post('/large', 200_000), 503)
  await site.apply()
  t.deepEqual(await Promise.all(small), [200, 200, 200])
  t.deepEqual(site.urls, ['/1', '/2', '/3'])
})

/** Requests of many forms. Each ends with its head, or with END in its body. */
const REQUESTS = [
  'GET /plain?a=%20b HTTP/1.1\r\nHost: a.test:80\r\nAccept: a\r\nAccept: b\r\nCookie: a=1;b=2\r\n\r\n',
  'GET /cookies HTTP/1.1\r\nHost: a.test\r\nCookie: a=1\r\nAccept: a\r\nCookie: b=2\r\n\r\n',
  'GET /keep-alive HTTP/1.1\r\nHost: a.test\r\nConnection: keep-alive\r\n\r\n',
  'GET /close HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n',
  'GET http://a.test/absolute HTTP/1.1\r\nHost: a.test\r\n\r\n',
  'POST /empty HTTP/1.1\r\nHost: a.test\r\n\r\n',
  'POST /body HTTP/1.1\r\nHost: a.test\r\nContent-Length: 3\r\n\r\nEND',
  'POST /chunks HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nDigest: END\r\n\r\n',
  'POST /upgrade HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\nUpgrade: a-protocol-with-a-long-name\r\n\r\n',
  'GET /socket HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\n\r\n',
  'GET /old HTTP/1.0\r\nHost: a.test\r\n\r\n',
]

/** The order of headers matters only among those with the same name. */
function withSortedHeaders(request: string): string {
  const [head, ...body] = request.split('\r\n\r\n')
  const [line, ...headers] = head!.split('\r\n')
  const nameOf = (header: string): string => header.split(':')[0]!
  return [line, ...headers.sort((a, b) => nameOf(a).localeCompare(nameOf(b))), ...body].join('\n')
}

proxyTest('a held request reaches the application as without the hold, and gets the same response', async (t, kit) => {
  const received: string[] = []
  const server = createServer((socket) => {
    let text = ''
    socket.on('error', () => {})
    socket.on('data', (chunk: Buffer) => {
      text += chunk.toString()
      if (!(/content-length: 3|chunked/.test(text) ? /END(\r\n\r\n)?$/ : /\r\n\r\n$/).test(text)) return
      received.push(withSortedHeaders(text))
      const body = text.includes('HTTP/1.0') ? '\r\nEND' : 'Content-Length: 3\r\n\r\nEND'
      socket.end(`HTTP/1.1 200 OK\r\nConnection: close\r\n${body}`)
    })
  })
  const route = { port: await kit.listen(server) }
  const site = await HeldSite.start(kit, route)
  const send = async (request: string): Promise<string> => {
    let text = ''
    const socket = connect(kit.ports.http, '127.0.0.1').on('data', (chunk: Buffer) => {
      text += chunk.toString()
    })
    socket.write(request)
    await until(`a response to ${request}`, () => text.includes('END'))
    socket.destroy()
    // The reason phrase has no meaning, and HAProxy 2.6 does not restore it.
    return text.replace('200 OK', '200 ')
  }
  const direct = await Promise.all(REQUESTS.map(send))
  const sent = received.splice(0).sort()
  await site.apply({ ...route, holdId: 'h1' })
  const held = Promise.all(REQUESTS.map(send))
  await site.untilWaiting(REQUESTS.length)
  await site.apply(route)
  t.deepEqual(await held, direct)
  t.deepEqual(received.sort(), sent)
})
