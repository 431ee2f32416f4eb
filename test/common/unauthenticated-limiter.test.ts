// What callers without a certificate can do to a manager's port.
import { connect, type TLSSocket } from 'node:tls'
import test from 'ava'
import { type Empty, Raft } from '#proto'
import { listenGrpc, serviceDefinition, unary } from '../../src/common/grpc/index.js'
import { systemClock } from '../../src/common/index.js'
import { createCaClient } from '../../src/manager/index.js'

// The clock's timers keep no process alive.
const alive = setInterval(() => {}, 1000)
test.after.always(() => clearInterval(alive))

test('connections without a certificate are few, short and small', async (t) => {
  const ca = createCaClient({ clock: systemClock })
  const identity = await ca.issueFirst(await ca.createRoot(), { clusterId: 'c', nodeId: 'n', expiryMs: 3_600_000 })
  const never = unary(() => new Promise<Empty>(() => {}))
  const handlers = Object.fromEntries(Object.keys(serviceDefinition(Raft)).map((name) => [name, never]))
  const open = async (unauthenticated: object) => {
    const server = await listenGrpc({
      host: '127.0.0.1',
      port: 0,
      identity,
      register: (s) => s.addService(serviceDefinition(Raft), handlers),
      unauthenticated,
    })
    t.teardown(() => server.close(0))
    return (): Promise<TLSSocket> =>
      new Promise((resolve, reject) => {
        const socket = connect(
          { host: '127.0.0.1', port: server.port, ALPNProtocols: ['h2'], rejectUnauthorized: false },
          () => resolve(socket),
        )
        socket.on('error', reject)
        socket.resume()
      })
  }
  const closed = (s: TLSSocket): Promise<unknown> => new Promise((resolve) => s.on('close', resolve))

  const few = await open({ connectionsMax: 2 })
  const [first, second] = [await few(), await few()]
  await closed(await few())
  t.false(first.destroyed || second.destroyed)
  first.destroy()
  await closed(first)

  const short = await open({ lifeMs: 100 })
  await closed(await short())

  const small = await open({ bytesMax: 10_000 })
  const talkative = await small()
  // HTTP/2's greeting, empty settings, and then pings without end.
  const ping = Buffer.from([0, 0, 8, 6, 1, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8])
  talkative.write(
    Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0])]),
  )
  const writing = setInterval(() => talkative.write(Buffer.concat(Array.from({ length: 100 }, () => ping))), 5)
  await closed(talkative)
  clearInterval(writing)
  t.pass()
})
