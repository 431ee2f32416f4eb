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
const FAILED_OVER = { epoch: 4, isArmed: false, generation: 2, failedGeneration: 1 }
const LARGE_BYTES = 8 * 2 ** 20
/** Long enough for a response that is not kept to reach its client, in ms. */
const SETTLE_MS = 400

/** A request whose response the test watches. */
interface Exchange {
  /** 0 until the response begins. */
  status: number
  /** The part of the body that has arrived. */
  text: string
  /** Resolves with the whole body, or with "aborted". */
  readonly body: Promise<string>
  isOver: boolean
}

/** The ways in which a task can mark the end of a response, each with its header and its parts. */
const STREAMS: Record<string, readonly [string, string, string, string]> = {
  '/chunks': ['transfer-encoding: chunked\r\n', '1\r\na\r\n', '2\r\nbc\r\n', '0\r\n\r\n'],
  '/length': ['content-length: 4\r\n', 'a', 'bc', 'd'],
  '/until-close': ['', 'a', 'bc', ''],
}

class Site {
  /** The barriers that the standby has not answered. */
  readonly pending: (() => void)[] = []
  /** For each of `STREAMS` that has begun, a function that sends its next part. */
  readonly streams: (() => void)[] = []
  /** The task's connections of those. */
  readonly sockets: net.Socket[] = []
  /** How many requests the task has got, and how many barriers the standby. */
  readonly counts = { requests: 0, barriers: 0 }
  hasLease = true
  /** Whether the standby answers each barrier at once. */
  isQuick = false
  socket!: BarrierSocket
  #target = TARGET
  #port = 0
  #heartbeats = 0

  private constructor(
    private readonly t: ExecutionContext,
    private readonly kit: ProxyKit,
  ) {}

  static async start(t: ExecutionContext, kit: ProxyKit, target: Partial<BarrierTarget> = {}): Promise<Site> {
    const started = new Site(t, kit)
    const task = http.createServer((request, response) => {
      started.counts.requests++
      const { url, socket } = request
      // Closing with unread data sends a reset.
      if (url === '/early')
        socket.write('HTTP/1.1 201 OK\r\ncontent-length: 0\r\n\r\n', () => setTimeout(() => socket.destroy(), 50))
      else request.resume().on('end', () => started.#answer(request, response))
    })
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
    this.#heartbeats = 0
    const call = async (_: unknown, { type }: BarrierCall): Promise<BarrierReply> => {
      if (type === 'heartbeat') this.#heartbeats++
      if (type !== 'barrier')
        return type === 'heartbeat' ? { type, stamp: '', hasLease: this.hasLease } : { type: 'unknown' }
      this.counts.barriers++
      if (!this.isQuick) await new Promise<void>((resolve) => this.pending.push(resolve))
      return { type: 'stored' }
    }
    this.socket = new BarrierSocket({ clock: systemClock, transport: { call }, files })
    this.socket.barriers.setApplied([this.#target])
    this.socket.barriers.update([this.#target])
    await this.socket.listen()
    this.socket.barriers.update([this.#target])
    await until('the standby has answered', () => this.#heartbeats > 1 || !this.#target.isArmed)
  }

  async stopDaemon(): Promise<void> {
    this.socket.barriers.stop()
    await this.socket.close()
    this.pending.length = 0
  }

  send(path: string, { method = 'POST', host = 'a.test', isHttp2 = false, bytes = 0 } = {}): Exchange {
    const target = { host: '127.0.0.1', port: this.kit.ports.http, agent: false }
    const receive = async (): Promise<string> => {
      const session = isHttp2 ? this.connect() : null
      const request = session
        ? session.request({ ':authority': host, ':method': method, ':path': path })
        : http.request({ ...target, path, method, headers: { host } })
      request.on('error', () => {}).end(Buffer.alloc(bytes))
      const [response] = await once(request, 'response')
      exchange.status = response.statusCode ?? response[':status']
      for await (const chunk of session ? request : response) exchange.text += chunk
      return 'rstCode' in request && request.rstCode ? 'aborted' : exchange.text
    }
    const body = receive().catch(() => 'aborted')
    const exchange: Exchange = { status: 0, text: '', body, isOver: false }
    void body.then(() => Object.assign(exchange, { isOver: true }))
    return exchange
  }

  connect(): http2.ClientHttp2Session {
    const session = http2.connect(`http://127.0.0.1:${this.kit.ports.http}`).on('error', () => {})
    this.t.teardown(() => session.destroy())
    return session
  }

  async status(...request: Parameters<Site['send']>): Promise<number> {
    const exchange = this.send(...request)
    await exchange.body
    return exchange.status
  }

  /** Resolves when the task has got this many requests in all, and a barrier waits. */
  async untilWaiting(requests: number): Promise<void> {
    await until('a barrier waits', () => this.counts.requests === requests && this.pending.length > 0, 30_000)
    await sleep(SETTLE_MS)
  }

  /** Answers all barriers until the condition holds. */
  async storeUntil(condition: () => boolean): Promise<void> {
    this.isQuick = true
    for (const resolve of this.pending.splice(0)) resolve()
    await until('the responses have passed', condition, 30_000)
    this.isQuick = false
  }

  async store(...exchanges: Exchange[]): Promise<string[]> {
    await this.storeUntil(() => exchanges.every(({ isOver }) => isOver))
    return Promise.all(exchanges.map(({ body }) => body))
  }

  #answer({ url, socket }: http.IncomingMessage, response: http.ServerResponse): void {
    if (url === '/close') response.writeHead(200, { connection: 'close' }).end('ok')
    else if (url === '/eof') socket.end('HTTP/1.0 200 OK\r\n\r\nok')
    else if (url === '/large') response.end(Buffer.alloc(LARGE_BYTES, 'x'))
    else if (STREAMS[url!]) {
      const [header, first, ...rest] = STREAMS[url!]!
      socket.write(`HTTP/1.1 200 OK\r\nconnection: close\r\n${header}\r\n${first}`)
      this.sockets.push(socket)
      this.streams.push(() => void socket[rest.length > 1 ? 'write' : 'end'](rest.shift()!))
    } else response.writeHead(Number(url!.slice(1)) || 200).end('ok')
  }
}

proxyTest('the response to a write waits for the standby, whatever the client or the task does', async (t, kit) => {
  const web = await Site.start(t, kit)
  const writes = [
    ...['/', '/close', '/eof', '/302', '/large'].map((path) => web.send(path)),
    ...['PUT', 'PATCH', 'DELETE', 'MKCOL'].map((method) => web.send('/', { method })),
  ]
  const session = web.connect()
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
  for (const method of ['GET', 'HEAD', 'OPTIONS', 'TRACE', 'PROPFIND', 'REPORT', 'SEARCH', 'QUERY'])
    t.is(await web.status('/', { method }), 200)
  t.is(await web.status('/404'), 404)
  t.is(await web.status('/', { host: 'other.test' }), 200)
  t.is((await once(session.request({ ':authority': 'a.test' }), 'response'))[0][':status'], 200)
  const headers = { host: 'a.test', connection: 'upgrade', upgrade: 'echo' }
  const [, socket] = await once(http.get({ host: '127.0.0.1', port: kit.ports.http, headers }), 'upgrade')
  socket.destroy()

  await web.apply({}, { isDraining: true })
  await sleep(2500)
  t.deepEqual([...early, ...writes.filter(({ status }) => status !== 0)], [])
  const answered = once(stream, 'response')
  const bodies = await web.store(...writes)
  t.deepEqual(
    writes.map(({ status }, i) => `${status} ${bodies[i]!.length}`),
    ['200 2', '200 2', '200 2', '302 2', `200 ${LARGE_BYTES}`, '200 2', '200 2', '200 2', '200 2'],
  )
  t.is((await answered)[0][':status'], 200)
})

proxyTest('a task that answers early and resets its connection gets no success past the barrier', async (t, kit) => {
  const web = await Site.start(t, kit)
  const uploads = [false, true, false, true, false].map((isHttp2) =>
    web.send('/early', { isHttp2, bytes: LARGE_BYTES }),
  )
  await until('the task has answered', () => web.counts.requests === uploads.length)
  await sleep(2 * SETTLE_MS)
  t.deepEqual(
    uploads.filter(({ status }) => status === 201),
    [],
  )
})

/** Begins each kind of stream by each protocol, and resolves when the task has ended them. */
async function endStreams(t: ExecutionContext, web: Site): Promise<Exchange[]> {
  const streams = Object.keys(STREAMS).flatMap((path) => [false, true].map((isHttp2) => web.send(path, { isHttp2 })))
  await web.untilWaiting(streams.length)
  t.true(streams.every(({ status }) => status === 0))
  await web.storeUntil(() => streams.every(({ text }) => text === 'a'))
  for (const next of web.streams) next()
  await until('the next part has arrived', () => streams.every(({ text }) => text === 'abc'))
  t.is(web.pending.length, 0)
  for (const next of web.streams) next()
  await web.untilWaiting(streams.length)
  t.true(streams.every(({ isOver, text }) => !isOver && text === 'abc'))
  return streams
}

proxyTest('a stream waits at its start and at its end', async (t, kit) => {
  const web = await Site.start(t, kit)
  t.deepEqual(await web.store(...(await endStreams(t, web))), ['abc', 'abc', 'abcd', 'abcd', 'abc', 'abc'])
})

proxyTest('a stream whose last barrier fails never looks complete', async (t, kit) => {
  const web = await Site.start(t, kit)
  const streams = await endStreams(t, web)
  await web.apply(FAILED_OVER)
  for (const { body } of streams.slice(0, 4)) t.is(await body, 'aborted')
  await sleep(SETTLE_MS)
  for (const { isOver, body } of streams.slice(4)) t.true(!isOver || (await body) === 'aborted')
})

proxyTest('a stream that loses its task never looks complete', async (t, kit) => {
  const web = await Site.start(t, kit)
  for (const end of ['destroy', 'resetAndDestroy'] as const) {
    const streams = ['/chunks', '/length'].flatMap((path) =>
      [false, true].map((isHttp2) => web.send(path, { isHttp2 })),
    )
    await web.storeUntil(() => streams.every(({ text }) => text === 'a'))
    for (const socket of web.sockets.splice(0)) socket[end]()
    t.deepEqual(await web.store(...streams), ['aborted', 'aborted', 'aborted', 'aborted'], end)
  }
})

proxyTest('the response to a held request waits too', async (t, kit) => {
  const web = await Site.start(t, kit)
  await web.apply({}, { isHeld: true })
  const held = web.send('/close')
  await sleep(SETTLE_MS)
  await web.apply({})
  await web.untilWaiting(1)
  t.is(held.status, 0)
  t.deepEqual(await web.store(held), ['ok'])
})

proxyTest(
  'responses share their barriers, and past the limit only their own writes wait or are refused',
  async (t, kit) => {
    // The limits are divided among the threads.
    kit.editConfig = (text) => text.replace('global\n', 'global\n  nbthread 1\n')
    kit.editScript = (text) => text.replaceAll(/thread_share\(\d+\)/g, 'thread_share(200)')
    const web = await Site.start(t, kit)
    const statuses: Record<number, number> = {}
    const burst = (count: number): void => {
      for (let sent = 0; sent < count; sent += 50) {
        const session = web.connect()
        for (let i = 0; i < 50; i++) {
          const stream = session.request({ ':authority': 'a.test', ':method': 'POST' }).resume().end()
          stream.on('response', ({ ':status': status = 0 }) =>
            Object.assign(statuses, { [status]: (statuses[status] ?? 0) + 1 }),
          )
        }
      }
    }
    burst(200)
    await web.untilWaiting(200)
    t.true(web.counts.barriers < 50, `${web.counts.barriers} barriers`)
    burst(250)
    await until('writes are refused', () => statuses[503] === 50)
    t.is(web.counts.requests, 200)
    t.is(await web.status('/', { method: 'GET' }), 200)
    t.is(await web.status('/', { host: 'other.test' }), 200)
    await web.storeUntil(() => statuses[200] === 400)
  },
)

proxyTest('a disarm releases a response, and a failover turns it into 504', async (t, kit) => {
  const web = await Site.start(t, kit)
  const released = web.status('/')
  await web.untilWaiting(1)
  await web.apply({ epoch: 2, isArmed: false })
  t.is(await released, 200)
  t.is(await web.status('/'), 200)
  await web.apply({ epoch: 3, isArmed: true })
  const failed = web.status('/')
  await web.untilWaiting(3)
  await web.apply(FAILED_OVER)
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
  t.deepEqual(await web.store(spanning), ['ok'])

  await web.stopDaemon()
  const renew = (): void => writeFileSync(join(kit.dir, 'config/lease-lease1'), `${process.hrtime.bigint() / 1000000n}`)
  await sleep(2500)
  renew()
  const unattended = web.send('/')
  await until('the task has answered', () => web.counts.requests === 2)
  await sleep(SETTLE_MS)
  t.is(unattended.status, 0)
  const renewals = setInterval(renew, 100)
  t.teardown(() => clearInterval(renewals))
  t.is(await unattended.body, 'ok')

  await web.apply({ isHome: false })
  await web.startDaemon()
  await web.stopDaemon()
  const beganMs = performance.now()
  t.is(await web.status('/'), 200)
  t.true(performance.now() - beganMs >= 1500)
})

proxyTest(
  'without its daemon, and once the lease has expired, a gateway keeps only earlier requests',
  async (t, kit) => {
    const web = await Site.start(t, kit)
    const late = web.send('/length')
    await web.storeUntil(() => late.text === 'a')
    web.hasLease = false
    await web.stopDaemon()
    await web.startDaemon()
    await web.stopDaemon()
    await sleep(SETTLE_MS)
    web.streams[0]!()
    web.streams[0]!()
    t.is(await web.status('/'), 200)
    await sleep(SETTLE_MS)
    t.false(late.isOver)
  },
)
