import type { IncomingMessage } from 'node:http'
import { PassThrough, Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import test from 'ava'
import { duplexOf } from '../../../src/common/duplex.js'
import { FrameStream } from '../../../src/common/frame-stream.js'
import { conflict } from '../../../src/common/index.js'
import {
  PeerSnapshotTransport,
  type PeerSnapshotTransportModules,
  receiveSnapshot,
  sendSnapshot,
} from '../../../src/worker/volumes/standby/peer-transport.js'
import { FakeClock } from '../../manager/support/fake-clock.js'
import { frame, ScriptedPeer } from '../../support/scripted-peer.js'

const timeoutMs = 15_000
const HEADER = { id: 'a', isIncremental: false, sealedBy: '', sizeBytes: 1, labels: null, createdMs: 0 }

function connect(readable: PassThrough, writable: PassThrough, side: 'home' | 'standby') {
  const clock = new FakeClock()
  const connection = duplexOf({ readable, writable }).on('error', () => {})
  return { clock, frames: new FrameStream(connection, { clock, side }) }
}
type Side = ReturnType<typeof connect>

/** `between` runs between the two chunks of the stream. */
async function transfer(between: (home: Side, standby: Side) => unknown, afterStream = (): void => {}) {
  const [up, down] = [new PassThrough(), new PassThrough()]
  const [home, standby] = [connect(up, down, 'home'), connect(down, up, 'standby')]
  const result = { stored: '', error: '', isAcknowledged: false }
  async function* stream(): AsyncIterable<Uint8Array> {
    yield Buffer.from('one ')
    await new Promise(setImmediate)
    await between(home, standby)
    yield Buffer.from('two')
  }
  const sending = sendSnapshot(home.frames, async ({ send }) => {
    await send(HEADER, stream())
    result.isAcknowledged = true
  })
  const store = async (_: unknown, data: AsyncIterable<Uint8Array>): Promise<void> => {
    result.stored = String(await buffer(data))
    afterStream()
  }
  await receiveSnapshot(standby.frames, store).catch((e: Error) => {
    result.error = e.message
  })
  await sending
  return result
}
const fail = (): never => {
  throw new Error('disk failed')
}

test('a snapshot is acknowledged only when the standby has stored it', async (t) => {
  t.deepEqual(await transfer((home) => home.clock.advance(timeoutMs / 2)), {
    stored: 'one two',
    error: '',
    isAcknowledged: true,
  })
  t.like(await transfer(() => {}, fail), { error: 'disk failed', isAcknowledged: false })
})

test('a stream whose sender fails, disconnects or falls silent does not end normally', async (t) => {
  const lost = { stored: '', error: 'lost the connection to the peer', isAcknowledged: false }
  t.deepEqual(await transfer(fail), { ...lost, error: 'disk failed' })
  t.deepEqual(await transfer((home) => home.frames.close()), lost)
  t.deepEqual(await transfer((_, standby) => standby.clock.advance(timeoutMs)), lost)
})
const ERROR = '{"message":"too full","isTransient":false}'

/** Has a home serve one request. Its stream fails unless it is given. */
async function serve(chunks?: Buffer[]) {
  const [clock, standby] = [new FakeClock(), new ScriptedPeer()]
  const message = { url: '/snapshots/copy//', headers: { upgrade: 'shoal-snapshot/1' } } as IncomingMessage
  const server: PeerSnapshotTransportModules['server'] = {
    listen: async () => 1,
    onUpgrade: (listener) => listener(message, standby.connection, 'w2'),
  }
  const state = { isAcknowledged: false }
  new PeerSnapshotTransport({ clock, server, swarm: () => null }).serve(async ({ send }) => {
    if (!chunks) throw conflict('volumeFull', 'too full')
    await send(HEADER, Readable.from(chunks))
    state.isAcknowledged = true
  })
  await clock.settle()
  return { clock, standby, state, response: String(standby.writes.shift()) }
}

test('a home sends a snapshot or an error', async (t) => {
  const { clock, standby, state, response } = await serve([Buffer.from('one')])
  t.regex(response, /^HTTP\/1.1 101 .*Upgrade: shoal-snapshot\/1\r\n\r\n$/s)
  const sent = Buffer.concat([frame(4, JSON.stringify(HEADER)), frame(1, 'one'), frame(8)])
  t.deepEqual([standby.take(), state.isAcknowledged], [sent, false])
  standby.send(frame(7), frame(8))
  await clock.settle()
  t.true(state.isAcknowledged)
  t.deepEqual((await serve()).standby.take(), frame(3, ERROR))
})

test('a standby acknowledges a snapshot only if its home has ended it', async (t) => {
  const receive = async (...last: Buffer[]): Promise<[string, Buffer]> => {
    const [clock, home] = [new FakeClock(), new ScriptedPeer()]
    const frames = new FrameStream(home.connection, { clock, side: 'standby', peer: 'the home' })
    let result = ''
    const receiving = receiveSnapshot(frames, async (_, data) => {
      result = String(await buffer(data))
    }).catch((e: Error) => {
      result = e.message
    })
    await clock.advance(2500)
    home.send(frame(4, JSON.stringify(HEADER)), frame(7), frame(1, 'one'), ...last)
    await clock.settle()
    home.close()
    await receiving
    return [result, home.take()]
  }
  t.deepEqual(await receive(frame(8)), ['one', Buffer.concat([frame(7), frame(8)])])
  t.deepEqual(await receive(frame(3, ERROR)), ['too full', frame(7)])
  t.deepEqual(await receive(), ['lost the connection to the home', frame(7)])
})
