// The streams of a task that stops: they are closed if it leaves its service without a ready task.
import { once } from 'node:events'
import http from 'node:http'
import test from 'ava'
import { WebSocket, WebSocketServer } from 'ws'
import { GatewayAssignment, NetworkEndpoint } from '#proto'
import { STREAM_POLL_MS } from '../../../src/worker/gateway/options.js'
import { StreamCloser } from '../../../src/worker/gateway/stream-closer.js'
import { FakeClock } from '../../manager/support/fake-clock.js'
import { until } from '../../support/until.js'
import { proxyTest, site } from './proxy-kit.js'

const task = (id: string, fields: Partial<NetworkEndpoint>): NetworkEndpoint =>
  NetworkEndpoint.create({ id, serviceId: 'web', address: id, ...fields })

test('streams are closed only for a stopping task whose service has no ready task, and at the second poll', async (t) => {
  const stopping = task('a', { isStopping: true })
  for (const [endpoints, expected] of [
    [[stopping], ['a']],
    [[stopping, task('starting', {}), task('b', { serviceId: 'other', ready: true })], ['a']],
    [[stopping, task('b', { ready: true })], []],
    [[task('unhealthy', {})], []],
  ] as const) {
    const clock = new FakeClock()
    const closed: string[] = []
    const closer = new StreamCloser(
      { findStreamServers: async (addresses) => [...addresses], closeStreamServer: async (id) => void closed.push(id) },
      clock,
    )
    closer.update(endpoints)
    await clock.advance(STREAM_POLL_MS)
    t.deepEqual(closed, [])
    await clock.advance(STREAM_POLL_MS)
    closer.update([])
    await clock.advance(10 * STREAM_POLL_MS)
    t.deepEqual(closed, [...expected])
  }
})

proxyTest('streams are found once the other requests have ended, also in an old process', async (t, kit) => {
  const responses = new Map<string, http.ServerResponse>()
  const server = http.createServer(({ method, url, headers }, response) => {
    responses.set(`${method} ${url}`, response)
    if (headers.accept) response.writeHead(200, { 'content-type': headers.accept }).write('.')
  })
  new WebSocketServer({ server })
  const domains = [site('a.test', { port: await kit.listen(server) })]
  const apply = (isDraining: boolean) => kit.apply(domains, { assignment: GatewayAssignment.create({ isDraining }) })
  const open = async (method: string, path: string, accept = ''): Promise<http.ServerResponse> => {
    const target = { host: '127.0.0.1', port: kit.ports.http, agent: false }
    const request = http.request({ ...target, method, path, headers: { host: 'a.test', accept } }).on('error', () => {})
    request.on('response', (response) => response.on('error', () => {}).resume()).end()
    if (accept) await once(request, 'response')
    await until('the request arrives', () => responses.has(`${method} ${path}`))
    return responses.get(`${method} ${path}`)!
  }
  const find = (address = '127.0.0.1') => kit.proxy.findStreamServers(new Set([address]))

  await apply(false)
  const socket = new WebSocket(`ws://127.0.0.1:${kit.ports.http}`, { headers: { host: 'a.test' } })
  await once(socket, 'open')
  await apply(true)
  const streams = [
    await open('GET', '/events', 'Text/Event-Stream; charset=utf-8'),
    await open('POST', '/watch', 'application/grpc+proto'),
  ]
  const untilFound = (count: number) =>
    until(`${count} slots are found`, async () => (await find().catch(() => [])).length === count)
  await untilFound(2)
  for (const [method, path, type] of [
    ['POST', '/slow', ''],
    ['GET', '/download', 'application/zip'],
    ['POST', '/answer', 'text/event-stream'],
  ] as const) {
    const response = await open(method, path, type)
    t.is((await find()).length, 1, path)
    response.end()
    await untilFound(2)
  }
  t.deepEqual(await find('127.0.0.2'), [])
  const closed = Promise.all([socket, ...streams].map((stream) => once(stream, 'close')))
  for (const id of await find()) await kit.proxy.closeStreamServer(id)
  await closed
})
