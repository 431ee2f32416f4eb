// Requests that wait in the real HAProxy: each is delivered once, or gets an error.
import { once } from 'node:events'
import http from 'node:http'
import http2 from 'node:http2'
import { connect } from 'node:net'
import { WebSocket, WebSocketServer } from 'ws'
import { HELD_REQUESTS_MAX } from '../../../src/worker/gateway/options.js'
import { until } from '../../support/until.js'
import { checkManyClients, HeldSite } from './hold-kit.js'
import { proxyTest, restricted } from './proxy-kit.js'

const MIB = 1024 * 1024

proxyTest('requests wait for the next task, also on another port, and only with the label', async (t, kit) => {
  const site = await HeldSite.start(kit, { task: '', port: 1 })
  const pid = await kit.pid()
  const statuses = Promise.all([site.post('/1'), site.post('/2')])
  await site.untilWaiting(2)
  t.is(await kit.status('plain.test'), 503)
  await site.apply({ task: 'next' })
  t.deepEqual(await statuses, [200, 200])
  t.deepEqual(site.urls, ['/1', '/2'])
  t.is(await kit.pid(), pid)

  await site.post('/3')
  const [held, , direct] = site.received.map(({ headers }) => headers)
  t.deepEqual({ ...held, 'content-length': '' }, { ...direct, 'content-length': '' })
  await kit.proxy.countResponses()
  t.is(kit.proxy.takeResponses()[0]?.counts?.successes, 3)
})

proxyTest("in the leader's hold, running requests finish and Shoal's checks pass", async (t, kit) => {
  const site = await HeldSite.start(kit)
  const slow = site.post('/slow')
  await until('it runs', () => site.urls.length === 1)
  await site.apply({ holdId: 'h1', checkPath: '/check' })
  const held = site.post('/held')
  await site.untilWaiting(1)
  const holdOf = async () => (await kit.proxy.stats())[0]!.hold
  t.like(await holdOf(), { id: 'h1', heldRequests: 1, runningRequests: 1 })
  site.finishSlow()
  t.is(await slow, 200)
  await until('none runs', async () => (await holdOf())?.runningRequests === 0)
  t.is(await kit.proxy.check({ domain: 'a.test', path: '' }, new AbortController().signal), 200)
  t.is(await kit.status('a.test/.shoal/health'), 200)
  t.deepEqual(site.urls, ['/check', '/slow'])
  await site.apply()
  t.is(await held, 200)
  t.is(await holdOf(), undefined)
})

proxyTest('a hold expires without the daemon, and a stopped service answers 503', async (t, kit) => {
  const site = await HeldSite.start(kit, { task: '' })
  const held = site.post('/stopped')
  await site.untilWaiting(1)
  await site.apply({ task: '', holdLimitMs: 0 })
  t.deepEqual([await held, await site.post('/later')], [503, 503])

  for (const [state, status] of [
    [{ task: '' }, 503],
    [{ holdId: 'h1' }, 200],
  ] as const) {
    await site.apply({ ...state, holdLimitMs: 300 })
    const { heldUntilMs } = kit.record.state.backends[0]!
    t.is(await site.post('/expired'), status)
    t.true(Date.now() >= heldUntilMs! - 10)
  }
  t.deepEqual(site.urls, ['/expired'])
})

proxyTest('in a planned restart, a request that arrives after another one has expired waits too', async (t, kit) => {
  const planned = { holdLimitMs: 300, isRestartPlanned: true, task: '' }
  const site = await HeldSite.start(kit, planned)
  t.is(await site.post('/expired'), 503)
  await site.apply({ ...planned, holdLimitMs: 300_000 })
  const held = site.post('/later')
  await site.untilWaiting(1)
  await site.apply({ task: 'next' })
  t.is(await held, 200)
  t.deepEqual(site.urls, ['/later'])
})

proxyTest('a large upload waits in its client, and arrives whole', async (t, kit) => {
  const site = await HeldSite.start(kit, { holdId: 'h1' })
  const before = await site.memoryBytes()
  const request = site.open('/upload').end(Buffer.alloc(64 * MIB))
  const response = once(request, 'response')
  await site.untilWaiting(1)
  t.is(await kit.status('plain.test/other'), 200)
  t.false(request.writableFinished)
  t.true((await site.memoryBytes()) - before < 8 * MIB)
  await site.apply()
  t.is((await response)[0].statusCode, 200)
  t.like(site.received, [{ url: '/other' }, { url: '/upload', bytes: 64 * MIB }])
})

proxyTest('a WebSocket stays open in a hold, and a new one waits', async (t, kit) => {
  const site = await HeldSite.start(kit)
  new WebSocketServer({ server: site.server }).on('connection', (ws) => ws.on('message', (data) => ws.send(data)))
  const open = () => new WebSocket(`ws://127.0.0.1:${kit.ports.http}`, { headers: { host: 'a.test' } })
  const echo = async (ws: WebSocket): Promise<string> => {
    if (ws.readyState === ws.CONNECTING) await once(ws, 'open')
    ws.send('hello')
    return String((await once(ws, 'message'))[0])
  }
  const first = open()
  await echo(first)
  await site.apply({ holdId: 'h1' })
  const second = open()
  await site.untilWaiting(1)
  t.is(await echo(first), 'hello')
  t.is((await kit.proxy.stats())[0]!.hold?.runningRequests, 0)
  t.is(second.readyState, second.CONNECTING)
  await site.apply()
  t.is(await echo(second), 'hello')
  for (const ws of [first, second]) ws.terminate()
})

proxyTest('streams of HTTP/2 wait one by one, and keep their trailers', async (t, kit) => {
  const received: string[] = []
  const server = http2.createServer(async (request, response) => {
    received.push(`${request.url} ${Buffer.concat(await request.toArray()).length}`)
    response.addTrailers({ 'grpc-status': '0' })
    response.end('ok')
  })
  const route = { port: await kit.listen(server), h2c: true }
  const site = await HeldSite.start(kit, { ...route, holdId: 'h1' })
  const session = http2.connect(`http://127.0.0.1:${kit.ports.http}`)
  t.teardown(() => session.destroy())
  const send = (host: string, path: string, bytes: number) =>
    session.request({ ':authority': host, ':path': path, ':method': 'POST' }).end(Buffer.alloc(bytes)).resume()
  const [small, cancelled] = [send('a.test', '/small', 10), send('a.test', '/cancelled', 10)]
  await site.untilWaiting(2)
  cancelled.close(http2.constants.NGHTTP2_CANCEL)
  await site.untilWaiting(1)
  t.is((await once(send('plain.test', '/other', 10), 'response'))[0][':status'], 200)
  const streams = [small, send('a.test', '/large', MIB)]
  const trailers = Promise.all(streams.map(async (stream) => (await once(stream, 'trailers'))[0]['grpc-status']))
  await site.untilWaiting(2)
  await site.apply(route)
  t.deepEqual(await trailers, ['0', '0'])
  t.deepEqual(received.sort(), [`/large ${MIB}`, '/small 10'])
})

proxyTest('the request of a client that gives up is dropped', async (t, kit) => {
  const site = await HeldSite.start(kit, { holdId: 'h1' })
  const [closed, reset] = ['/closed', '/reset'].map((path) =>
    site
      .open(path)
      .end('body')
      .on('error', () => {}),
  )
  const patient = site.post('/patient')
  await site.untilWaiting(3)
  closed!.destroy()
  reset!.socket!.resetAndDestroy()
  await site.untilWaiting(1)
  await site.apply()
  t.is(await patient, 200)
  t.deepEqual(site.urls, ['/patient'])

  // Outside a hold, a client that only closes its own direction still gets its response.
  const socket = connect(kit.ports.http, '127.0.0.1').end('GET /slow HTTP/1.1\r\nhost: a.test\r\n\r\n')
  await until('it runs', () => site.urls.includes('/slow'))
  site.finishSlow()
  t.regex((await socket.toArray()).join(''), /^HTTP\/1.1 200/)
})

proxyTest('clients above the limit get 503, and the others are released gradually', async (t, kit) => {
  kit.editConfig = (text) => text.replace(`conn_cur gt ${HELD_REQUESTS_MAX}`, 'conn_cur gt 60')
  await checkManyClients(t, kit, { clients: 100, routes: 1, limit: 60 })
})

proxyTest('requests that wait in a reload reach the task that starts after it', async (t, kit) => {
  const site = await HeldSite.start(kit, { port: await kit.task('old') })
  const agent = new http.Agent({ keepAlive: true })
  t.teardown(() => agent.destroy())
  await kit.get('a.test', {}, { agent })
  await site.apply({ task: '' })
  const held = site.post('/before')
  const leaving = site
    .open('/leaving')
    .end('body')
    .on('error', () => {})
  await site.untilWaiting(2)
  const [pid, { heldUntilMs }] = [await kit.pid(), kit.record.state.backends[0]!]
  await site.apply({ task: '', isDraining: true })
  t.not(await kit.pid(), pid)
  t.is(kit.record.state.backends[0]!.heldUntilMs, heldUntilMs)
  // The connection of this request belongs to the old process.
  const kept = kit.status('a.test/kept', {}, { agent })
  await site.untilWaiting(3)
  leaving.destroy()
  await site.untilWaiting(2)
  await site.apply({ task: 'next', isDraining: true })
  t.deepEqual([await held, await kept], [200, 200])
  t.deepEqual(site.urls, ['/before', '/kept'])
})

proxyTest('a request is not passed to another service whose access rules it has not met', async (t, kit) => {
  const site = await HeldSite.start(kit, { serviceId: 'other' })
  const held = site.post('/private')
  await site.untilWaiting(1)
  await site.apply(restricted({ allow: ['192.0.2.0/24'] }))
  t.is(await held, 503)
  await site.apply({ ...restricted({ allow: ['192.0.2.0/24'] }), holdId: 'h1' })
  t.is(await site.post('/private'), 403)
  t.deepEqual(site.urls, [])
})

proxyTest('a closed route passes no request on, also after its hold has expired and after a reload', async (t, kit) => {
  const site = await HeldSite.start(kit, { holdLimitMs: 0 })
  const closed = { holdLimitMs: 0, closure: { id: 'd1', holdLimitMs: 1000 }, task: 'new' }
  await site.apply(closed)
  t.deepEqual((await kit.proxy.apply(null, new AbortController().signal))?.closureIds, ['d1'])
  t.is(await site.post('/expired'), 503)
  await site.apply({ ...closed, isDraining: true })
  t.is(await site.post('/reloaded'), 503)

  await site.apply({ ...closed, isDraining: true, closure: { id: 'd2', holdLimitMs: 300_000 } })
  const held = site.post('/held')
  await site.untilWaiting(1)
  await site.apply({ holdLimitMs: 0, isDraining: true, task: 'new' })
  t.is(await held, 200)
  t.deepEqual(site.urls, ['/held'])
})
