// Both ends of the transport, for requests that a home answers without a snapshot.
import type { IncomingMessage } from 'node:http'
import { PassThrough, Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import test from 'ava'
import type { Volume } from '#proto'
import { duplexOf } from '../../../src/common/duplex.js'
import { FrameStream } from '../../../src/common/frame-stream.js'
import { conflict } from '../../../src/common/index.js'
import {
  PeerSnapshotTransport,
  type PeerSnapshotTransportModules,
} from '../../../src/worker/volumes/standby/peer-transport.js'
import type { SnapshotCall, SnapshotRequest } from '../../../src/worker/volumes/standby/transport.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

type Listener = Parameters<PeerSnapshotTransportModules['server']['onUpgrade']>[0]

const VOLUME = { home: 'w1', standby: { homeAddress: '' } } as Volume
const HEADER = { id: 'b', isIncremental: true, sealedBy: '', sizeBytes: 1, labels: null, createdMs: 0 }
const UNCHANGED = { isUnchanged: true, sizeBytes: 1, pointIds: ['p'] } as const
const REQUEST = {
  copyId: 'c',
  parentId: 'a',
  sealedBy: '',
  pointIds: ['p'],
  mode: 'ifChanged',
  keepsHoles: true,
  keepsOlder: true,
} as const

const unchanged = async ({ reply }: SnapshotCall): Promise<void> => reply(UNCHANGED)
const snapshot = ({ send }: SnapshotCall): Promise<void> => send(HEADER, Readable.from([Buffer.from('data')]))

function setUp() {
  const [clock, abort] = [new FakeClock(), new AbortController()]
  const state = { answer: unchanged, calls: [] as SnapshotCall[], connections: [] as { destroy(): void }[] }
  let accept: Listener
  const modules: PeerSnapshotTransportModules = {
    clock,
    swarm: () => ({}) as never,
    server: {
      listen: async () => 1,
      onUpgrade(listener) {
        accept = listener
      },
    },
    async connect(remote) {
      const [up, down] = [new PassThrough(), new PassThrough()]
      const home = duplexOf({ readable: up, writable: down }).on('error', () => {})
      state.connections.push(home)
      accept(
        { url: remote.path, headers: { ...remote.headers, upgrade: remote.protocol } } as IncomingMessage,
        home,
        'w2',
      )
      // The response to the upgrade.
      down.read()
      return new FrameStream(duplexOf({ readable: down, writable: up }), remote)
    },
  }
  new PeerSnapshotTransport(modules).serve((call) => {
    state.calls.push(call)
    return state.answer(call)
  })
  const standby = new PeerSnapshotTransport(modules)
  /** Returns the home's answer, or the snapshot's data. */
  async function request(answer: typeof unchanged, changes: Partial<SnapshotRequest> = {}): Promise<unknown> {
    state.answer = answer
    let data = ''
    const store = async (_: unknown, stream: AsyncIterable<Uint8Array>): Promise<void> => {
      data = String(await buffer(stream))
    }
    return (await standby.request(VOLUME, { ...REQUEST, ...changes }, store, abort.signal)) ?? data
  }
  return { clock, state, request }
}

test('one connection carries the requests up to the next snapshot, each with its own options', async (t) => {
  const { state, request } = setUp()
  t.deepEqual(await request(unchanged), UNCHANGED)
  t.deepEqual(await request(async ({ reply }) => reply({ isUnchanged: false }), { mode: 'check' }), {
    isUnchanged: false,
  })
  t.is(await request(snapshot, { parentId: 'z', mode: undefined, keepsHoles: false }), 'data')
  t.is(state.connections.length, 1)
  t.like(state.calls, [
    { ...REQUEST, callerId: 'w2' },
    { ...REQUEST, callerId: 'w2', mode: 'check' },
    { parentId: 'z', mode: undefined, keepsHoles: false },
  ])
  t.deepEqual([await request(unchanged), state.connections.length], [UNCHANGED, 2])
})

test('a connection that has closed, has failed or is a minute old is replaced', async (t) => {
  const { clock, state, request } = setUp()
  await request(unchanged)
  state.connections[0]!.destroy()
  t.deepEqual([await request(unchanged), state.connections.length], [UNCHANGED, 2])
  await t.throwsAsync(
    request(() => Promise.reject(conflict('volumeFull', 'too full'))),
    { message: 'too full' },
  )
  t.deepEqual([await request(unchanged), state.connections.length], [UNCHANGED, 3])
  await clock.advance(59_000)
  t.deepEqual([await request(unchanged), state.connections.length], [UNCHANGED, 3])
  await clock.advance(1000)
  t.deepEqual([await request(unchanged), state.connections.length], [UNCHANGED, 4])
})

test("a home's failure after its answer is not taken for the answer to the next request", async (t) => {
  const { request } = setUp()
  const { promise, reject } = Promise.withResolvers<void>()
  t.deepEqual(await request((call) => unchanged(call).then(() => promise)), UNCHANGED)
  const next = request(snapshot)
  reject(new Error('failed to prune'))
  t.is(await next, 'data')
})
