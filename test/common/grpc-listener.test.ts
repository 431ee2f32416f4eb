// A manager's port when many nodes connect at once.
import { once } from 'node:events'
import { connect as connectHttp2 } from 'node:http2'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { PassThrough } from 'node:stream'
import test, { type ExecutionContext } from 'ava'
import { Empty, Raft } from '#proto'
import { WINDOW_BYTES } from '../../src/common/grpc/flow-control.js'
import {
  BACKLOG_MS,
  BUSY_PAUSE_MS,
  HANDSHAKES_MAX,
  HandshakeQueue,
  HELLO_BYTES_MAX,
  UNFINISHED_MAX,
  UNFINISHED_MS,
} from '../../src/common/grpc/handshake-queue.js'
import {
  callUnary,
  connected,
  dialGrpc,
  listenGrpc,
  peerOf,
  serviceDefinition,
  unary,
} from '../../src/common/grpc/index.js'
import { listenTcp } from '../../src/common/grpc/tcp-listener.js'
import { systemClock } from '../../src/common/index.js'
import { createCaClient } from '../../src/manager/index.js'
import { native } from '../../src/runtime/index.js'
import { FakeClock } from '../manager/support/fake-clock.js'
import { until } from '../support/until.js'

const host = '127.0.0.1'
const accept = (fd: number): number | null => native().accept(fd)
const ca = createCaClient({ clock: systemClock })
const identity = await ca.issueFirst(await ca.createRoot(), { clusterId: 'c', nodeId: 'n', expiryMs: 3_600_000 })

// The clock's timers keep no process alive.
const alive = setInterval(() => {}, 1000)
test.after.always(() => clearInterval(alive))

const iteration = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

/** A server that keeps the address of each caller of Raft.Health. */
async function listen(t: ExecutionContext, hasPriority = (_: string): boolean => false) {
  const callers: (string | undefined)[] = []
  const Health = unary(async (_: Empty, call) => {
    callers.push(peerOf(call)?.address)
    return Empty.create()
  })
  const definition = serviceDefinition({ Health: Raft.Health })
  const register = (s: Parameters<Parameters<typeof listenGrpc>[0]['register']>[0]): void =>
    s.addService(definition, { Health })
  const server = await listenGrpc({ host, port: 0, identity, accept, hasPriority, register })
  t.teardown(() => server.close(0))
  return { port: server.port, callers }
}

function fillQueue(count: number, isBusy = (): boolean => false) {
  const clock = new FakeClock()
  const sockets = Array.from({ length: count }, (_, i) =>
    Object.assign(new PassThrough(), { bytesRead: 0, remotePort: i }),
  )
  const started: number[] = []
  const start = (socket: unknown): void => void started.push(sockets.findIndex((s) => s === socket))
  const queue = new HandshakeQueue({ clock, waitMaxMs: 10_000, start, isBusy })
  for (const socket of sockets) queue.add(socket as unknown as Socket)
  return { clock, sockets, started, queue }
}

test.serial(
  'few handshakes begin in one iteration of the event loop, those of the newest connections first',
  async (t) => {
    const { started } = fillQueue(3 * HANDSHAKES_MAX)
    for (let i = 1; i <= 3; i++) {
      await iteration()
      t.is(started.length, i * HANDSHAKES_MAX)
    }
    t.deepEqual(started, [...started.keys()].reverse())
  },
)

test.serial(
  'a client that leaves, fails or sends too much gets no handshake; the hello of another is kept',
  async (t) => {
    const { sockets, started } = fillQueue(20)
    sockets[0]!.write('hel')
    sockets[0]!.write('lo')
    sockets[1]!.end('hello')
    sockets[2]!.destroy(new Error('reset'))
    Object.assign(sockets[3]!, { bytesRead: HELLO_BYTES_MAX + 1 }).write('x')
    for (let i = 0; i < 20; i++) await iteration()
    t.is(started.length, 17)
    t.deepEqual(started.slice(-2), [4, 0])
    t.true(sockets.slice(1, 4).every((s) => s.destroyed))
    t.is(String(sockets[0]!.read()), 'hello')
  },
)

test.serial('further handshakes begin as others finish, or when those take too long', async (t) => {
  const { clock, sockets, started, queue } = fillQueue(3 * UNFINISHED_MAX)
  const startedLater = async (): Promise<number> => {
    for (let i = 0; i < 2 * UNFINISHED_MAX; i++) await iteration()
    return started.length
  }
  t.is(await startedLater(), UNFINISHED_MAX)
  for (const i of started.slice(0, 3)) queue.finished(sockets[i] as unknown as Socket)
  t.is(await startedLater(), UNFINISHED_MAX + 3)
  await clock.advance(UNFINISHED_MS)
  t.is(await startedLater(), 2 * UNFINISHED_MAX + 3)
})

test.serial('the queue has a backlog while a connection has waited for a second', async (t) => {
  const { clock, sockets, queue } = fillQueue(20, () => true)
  t.false(queue.hasBacklog)
  await clock.advance(BACKLOG_MS)
  t.true(queue.hasBacklog)
  for (const socket of sockets) socket.destroy()
  await iteration()
  t.false(queue.hasBacklog)
})

test.serial('a busy server pauses after each handshake', async (t) => {
  let isBusy = true
  const { clock, started } = fillQueue(10, () => isBusy)
  const startedAfter = async (ms: number): Promise<number> => {
    await clock.advance(ms)
    for (let i = 0; i < 10; i++) await iteration()
    return started.length
  }
  t.deepEqual([await startedAfter(0), await startedAfter(BUSY_PAUSE_MS)], [1, 2])
  isBusy = false
  t.is(await startedAfter(BUSY_PAUSE_MS), 10)
})

test.serial('a connection that waits too long is closed, and one whose handshake has begun is not', async (t) => {
  const { clock, sockets, started } = fillQueue(1000)
  await clock.advance(10_000)
  t.false(started.includes(0))
  t.deepEqual(
    sockets.map((s) => s.destroyed),
    sockets.map((_, i) => !started.includes(i)),
  )
})

test.serial('waiting connections are accepted together, and closing the listener ends them all', async (t) => {
  const perIteration = [0]
  const onConnection = (socket: Socket): void => {
    socket.resume()
    if (perIteration[perIteration.length - 1]!++ === 0) setImmediate(() => perIteration.push(0))
  }
  const listener = await listenTcp({ host, port: 0, accept, onConnection })
  const clients = Array.from({ length: 50 }, () => connect(listener.port, host).resume())
  const closed = Promise.all(clients.map((client) => once(client, 'close')))
  await until('all are accepted', () => perIteration.reduce((a, b) => a + b) === 50)
  t.true(Math.max(...perIteration) > 1, `${perIteration}`)
  await listener.close(0)
  await closed
})

for (const hasPriority of [false, true])
  test.serial(
    `clients that connect at once are all served, ${hasPriority ? 'with' : 'without'} priority`,
    async (t) => {
      const asked = new Set<string>()
      const { port, callers } = await listen(t, (address) => asked.add(address) && hasPriority)
      const clients = Array.from({ length: 20 }, () => dialGrpc({ address: `${host}:${port}`, identity }))
      await Promise.all(clients.map((c) => callUnary(c, Raft.Health, Empty.create(), { deadlineMs: 60_000 })))
      for (const client of clients) client.close()
      t.deepEqual(callers, Array(20).fill(host))
      t.deepEqual([...asked], [host])
    },
  )

test.serial('a client that is closed during its handshake closes the connection', async (t) => {
  const sockets: Socket[] = []
  const silent = createServer((socket) => sockets.push(socket)).listen(0, host)
  t.teardown(() => {
    silent.close()
    for (const socket of sockets) socket.destroy()
  })
  await once(silent, 'listening')
  const client = dialGrpc({ address: `${host}:${(silent.address() as AddressInfo).port}`, identity })
  const isConnected = connected(client, 60_000)
  const [socket] = (await once(silent, 'connection')) as [Socket]
  await once(socket, 'data')
  client.close()
  await once(socket, 'end')
  t.false(await isConnected)
  // Waiting for the connection has not opened another one.
  const later = connect((silent.address() as AddressInfo).port, host)
  await until('it is accepted', () => sockets.some((s) => s.remotePort === later.localPort))
  t.is(sockets.length, 2)
  later.destroy()
})

test.serial('nodes get a large flow control window, and callers without a certificate the default', async (t) => {
  const { port } = await listen(t)
  const windows = async (credentials: object): Promise<unknown[]> => {
    const session = connectHttp2(`https://${host}:${port}`, { ...credentials, rejectUnauthorized: false })
    await once(session, 'remoteSettings')
    // The server answers a ping after what it has sent before.
    for (let i = 0; i < 2; i++) await new Promise((resolve) => session.ping(resolve))
    const sizes = [session.remoteSettings.initialWindowSize, session.state.remoteWindowSize]
    session.destroy()
    return sizes
  }
  t.deepEqual(await windows({ key: identity.key, cert: identity.cert }), [WINDOW_BYTES, WINDOW_BYTES])
  t.deepEqual(await windows({}), [65_535, 65_535])
})

test.serial('a call with a longer ping timeout outlasts a pause of the server that ends another call', async (t) => {
  const { port } = await listen(t)
  const sockets: Socket[] = []
  const proxy = createServer((socket) => {
    const upstream = connect(port, host)
    for (const end of [socket, upstream]) sockets.push(end.on('error', () => {}))
    socket.pipe(upstream).pipe(socket)
  })
  await once(proxy.listen(0, host), 'listening')
  const address = `${host}:${(proxy.address() as AddressInfo).port}`
  let extraMs = 0
  const [longer, raised, usual] = [
    dialGrpc({ address, identity, extraPingTimeoutMs: 120_000 }),
    dialGrpc({ address, identity, extraPingTimeoutMs: () => extraMs }),
    dialGrpc({ address, identity }),
  ]
  t.teardown(() => {
    for (const open of [longer, raised, usual, proxy]) open.close()
    for (const socket of sockets) socket.destroy()
  })
  const health = (client: typeof usual) => callUnary(client, Raft.Health, Empty.create(), { deadlineMs: 120_000 })
  for (const client of [longer, raised]) await health(client)
  // The new value applies to the open connection.
  extraMs = 120_000
  await health(usual)
  for (const socket of sockets) socket.pause()
  const kept = Promise.all([health(longer), health(raised)])
  await t.throwsAsync(health(usual))
  for (const socket of sockets) socket.resume()
  await t.notThrowsAsync(kept)
})
