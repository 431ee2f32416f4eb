// Write barriers in the real HAProxy, with the daemon's socket, a task, and a standby that the test controls.
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import http from 'node:http'
import http2 from 'node:http2'
import net from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ExecutionContext } from 'ava'
import { BarrierTarget, GatewayAssignment, RouteHold } from '#proto'
import { systemClock } from '../../../src/common/index.js'
import type { BarrierCall, BarrierReply } from '../../../src/worker/barriers/index.js'
import { BarrierSocket } from '../../../src/worker/gateway/barrier-socket.js'
import { until } from '../../support/until.js'
import { type ProxyKit, proxyTest, site } from './proxy-kit.js'

const TARGET = BarrierTarget.create({
  ...{ volumeId: 'volume1', serviceIds: ['web'], generation: 1, epoch: 1, isArmed: true, leaseId: 'lease1' },
})
const LARGE_BYTES = 8 * 2 ** 20
/** Long enough for a response that is not kept to reach its client, in ms. */
const SETTLE_MS = 400

/** A request whose response the test watches. */
interface Exchange {
  /** 0 until the response begins. */
  status: number
  /** Resolves with the body. */
  readonly body: Promise<string>
}

class Site {
  /** The barriers that the standby has not answered. */
  readonly pending: (() => void)[] = []
  /** Completes the body of /late. */
  finishLate = (): void => {}
  socket!: BarrierSocket
  #target = TARGET
  #port = 0

  private constructor(private readonly kit: ProxyKit) {}

  static async start(t: ExecutionContext, kit: ProxyKit, target: Partial<BarrierTarget> = {}): Promise<Site> {
    const started = new Site(kit)
    const task = http.createServer((request, response) =>
      request.resume().on('end', () => started.#answer(request, response)),
    )
    task.on('upgrade', (_, socket) => socket.end('HTTP/1.1 101 OK\r\nconnection: upgrade\r\nupgrade: echo\r\n\r\n'))
    started.#port = await kit.listen(task)
    await started.apply(target)
    await started.startDaemon()
    t.teardown(() => started.stopDaemon())
    return started
  }

  async apply(target: Partial<BarrierTarget>, { isDraining = false, isHeld = false } = {}): Promise<void> {
    const port = this.#port
    this.#target = { ...this.#target, ...target }
    this.socket?.barriers.update([this.#target])
    const route = { port, holdLimitMs: 60_000, hold: isHeld ? RouteHold.create({ id: 'hold1' }) : null }
    const assignment = GatewayAssignment.create({ barriers: [this.#target], isDraining })
    await this.kit.apply([site('a.test', route), site('other.test', { port, serviceId: 'other' })], { assignment })
  }

  async startDaemon(): Promise<void> {
    const files = { configDir: join(this.kit.dir, 'config'), socketsDir: join(this.kit.dir, 'sockets') }
    const call = async (_: unknown, { type }: BarrierCall): Promise<BarrierReply> => {
      if (type !== 'barrier') return type === 'heartbeat' ? { type, stamp: '' } : { type: 'unknown' }
      await new Promise<void>((resolve) => this.pending.push(resolve))
      return { type: 'stored' }
    }
    this.socket = new BarrierSocket({ clock: systemClock, transport: { call }, files })
    await this.socket.listen()
    this.socket.barriers.setApplied([this.#target])
    this.socket.barriers.update([this.#target])
  }

  async stopDaemon(): Promise<void> {
    this.socket.barriers.stop()
    await this.socket.close()
    this.pending.length = 0
  }

  send(path: string, { method = 'POST', host = 'a.test' } = {}): Exchange {
    const target = { host: '127.0.0.1', port: this.kit.ports.http, agent: false }
    const request = http.request({ ...target, path, method, headers: { host } }).end()
    const exchange: Exchange = {
      status: 0,
      body: once(request, 'response').then(async ([response]) => {
        exchange.status = response.statusCode
        return (await response.toArray()).join('')
      }),
    }
    return exchange
  }

  async status(...request: Parameters<Site['send']>): Promise<number> {
    const exchange = this.send(...request)
    await exchange.body
    return exchange.status
  }

  async untilWaiting(count: number): Promise<void> {
    await until(`${count} barriers wait`, () => this.pending.length === count, 15_000)
    await sleep(SETTLE_MS)
  }

  store(): void {
    for (const resolve of this.pending.splice(0)) resolve()
  }

  #answer({ url, socket }: http.IncomingMessage, response: http.ServerResponse): void {
    if (url === '/close') response.writeHead(200, { connection: 'close' }).end('ok')
    else if (url === '/eof') socket.end('HTTP/1.0 200 OK\r\n\r\nok')
    else if (url === '/large') response.end(Buffer.alloc(LARGE_BYTES, 'x'))
    else if (url === '/late' || url === '/events') {
      response.writeHead(200, { 'content-type': url === '/late' ? 'text/plain' : 'text/event-stream' }).write('o')
      this.finishLate = () => void response.end('k')
    } else response.writeHead(Number(url!.slice(1)) || 200).end('ok')
  }
}

proxyTest('the response to a write waits for the standby, whatever the client or the task does', async (t, kit) => {
  const web = await Site.start(t, kit)
  const writes = [
    ...['/', '/close', '/eof', '/302', '/large'].map((path) => web.send(path)),
    ...['PUT', 'PATCH', 'DELETE', 'MKCOL'].map((method) => web.send('/', { method })),
  ]
  const session = http2.connect(`http://127.0.0.1:${kit.ports.http}`).on('error', () => {})
  t.teardown(() => session.destroy())
  const early: unknown[] = []
  const stream = session.request({ ':authority': 'a.test', ':method': 'POST' }).on('response', (r) => early.push(r))
  stream.end()
  const halfClosed = net.connect({ host: '127.0.0.1', port: kit.ports.http, allowHalfOpen: true })
  t.teardown(() => halfClosed.destroy())
  halfClosed.on('error', () => {}).on('data', (data) => String(data).includes(' 200 ') && early.push(data))
  halfClosed.write('POST / HTTP/1.1\r\nhost: a.test\r\ncontent-length: 0\r\n\r\n')
  await web.untilWaiting(writes.length + 2)
  halfClosed.end()

  // None of these waits, also on the connection of a response that does.
  for (const method of ['GET', 'HEAD', 'OPTIONS']) t.is(await web.status('/', { method }), 200)
  t.is(await web.status('/404'), 404)
  t.is(await web.status('/', { host: 'other.test' }), 200)
  t.is((await once(session.request({ ':authority': 'a.test' }), 'response'))[0][':status'], 200)
  const headers = { host: 'a.test', connection: 'upgrade', upgrade: 'echo' }
  const [, socket] = await once(http.get({ host: '127.0.0.1', port: kit.ports.http, headers }), 'upgrade')
  socket.destroy()

  await web.apply({}, { isDraining: true })
  await sleep(2500)
  t.deepEqual([...early, ...writes.filter(({ status }) => status !== 0)], [])
  t.is(web.pending.length, writes.length + 2)
  const answered = once(stream, 'response')
  web.store()
  const bodies = await Promise.all(writes.map(({ body }) => body))
  t.deepEqual(
    writes.map(({ status }, i) => `${status} ${bodies[i]!.length}`),
    ['200 2', '200 2', '200 2', '302 2', `200 ${LARGE_BYTES}`, '200 2', '200 2', '200 2', '200 2'],
  )
  t.is((await answered)[0][':status'], 200)
})

proxyTest('a barrier begins after the body, but a stream and a held request only wait for one', async (t, kit) => {
  const web = await Site.start(t, kit)
  const [late, beganMs] = [web.send('/late'), performance.now()]
  await until('the barrier waits', () => web.pending.length === 1)
  t.true(performance.now() - beganMs >= 490)
  web.finishLate()
  web.store()
  t.is(await late.body, 'ok')

  const events = web.send('/events')
  await web.untilWaiting(1)
  web.store()
  await until('the stream has begun', () => events.status === 200)
  web.finishLate()
  t.is(await events.body, 'ok')

  await web.apply({}, { isHeld: true })
  const held = web.send('/close')
  await sleep(SETTLE_MS)
  await web.apply({})
  await web.untilWaiting(1)
  t.is(held.status, 0)
  web.store()
  t.is(await held.body, 'ok')
})

proxyTest('a disarm releases a response, and a failover turns it into 504', async (t, kit) => {
  const web = await Site.start(t, kit)
  const released = web.status('/')
  await web.untilWaiting(1)
  await web.apply({ epoch: 2, isArmed: false })
  t.is(await released, 200)
  t.is(await web.status('/'), 200)
  await web.apply({ epoch: 3, isArmed: true })
  const failed = web.status('/')
  await web.untilWaiting(2)
  await web.apply({ epoch: 4, isArmed: false, generation: 2, failedGeneration: 1 })
  t.is(await failed, 504)
  t.is(await web.status('/'), 200)
  await web.stopDaemon()
  t.is(await web.status('/'), 200)
})

proxyTest('without its daemon, the gateway of the home needs a renewal, and another one only waits', async (t, kit) => {
  const web = await Site.start(t, kit, { isHome: true })
  const spanning = web.send('/')
  await web.untilWaiting(1)
  await web.stopDaemon()
  await sleep(3000)
  await web.startDaemon()
  await web.untilWaiting(1)
  t.is(spanning.status, 0)
  web.store()
  t.is(await spanning.body, 'ok')

  await web.stopDaemon()
  const renew = (): void => writeFileSync(join(kit.dir, 'config/lease-lease1'), `${process.hrtime.bigint() / 1000000n}`)
  renew()
  const unattended = web.send('/')
  await sleep(2500)
  t.is(unattended.status, 0)
  renew()
  t.is(await unattended.body, 'ok')

  await web.apply({ isHome: false })
  await web.startDaemon()
  await web.stopDaemon()
  const beganMs = performance.now()
  t.is(await web.status('/'), 200)
  t.true(performance.now() - beganMs >= 2000)
})
