import { Duplex, PassThrough } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import test from 'ava'
import { systemClock } from '../../../src/common/index.js'
import { PING_INTERVAL_MS, PING_TIMEOUT_MS } from '../../../src/worker/volumes/options.js'
import { connectionLost } from '../../../src/worker/volumes/peer-connection.js'
import { FrameConnection } from '../../../src/worker/volumes/standby/frames.js'
import { receiveSnapshot, sendSnapshot } from '../../../src/worker/volumes/standby/peer-transport.js'

const HEADER = { id: 'a', isIncremental: false, sealedBy: '', sizeBytes: 1, labels: null, createdMs: 0 }

function connect(readable: PassThrough, writable: PassThrough) {
  let tick = (): void => {}
  const every = (_: number, fn: () => void) => {
    tick = fn
    return { cancel() {} }
  }
  const connection = Duplex.from({ readable, writable }).on('error', () => {})
  const frames = new FrameConnection(connection, { ...systemClock, every }, connectionLost('the peer'))
  return { frames, tick }
}
type Side = ReturnType<typeof connect>

/** `between` runs between the two chunks of the stream. */
async function transfer(between: (home: Side, standby: Side) => unknown, afterStream = (): void => {}) {
  const [up, down] = [new PassThrough(), new PassThrough()]
  const [home, standby] = [connect(up, down), connect(down, up)]
  const result = { stored: '', error: '', isAcknowledged: false }
  async function* stream(): AsyncIterable<Uint8Array> {
    yield Buffer.from('one ')
    await new Promise(setImmediate)
    between(home, standby)
    yield Buffer.from('two')
  }
  const sending = sendSnapshot(home.frames, async (send) => {
    await send(HEADER, stream())
    result.isAcknowledged = true
  })
  const store = async (_: unknown, data: AsyncIterable<Uint8Array>): Promise<void> => {
    result.stored = String(await buffer(data))
    afterStream()
  }
  await receiveSnapshot(standby.frames, store, new AbortController().signal).catch((e: Error) => {
    result.error = e.message
  })
  await sending
  return result
}
const fail = (): never => {
  throw new Error('disk failed')
}

test('a snapshot is acknowledged only when the standby has stored it', async (t) => {
  t.deepEqual(await transfer((home) => home.tick()), { stored: 'one two', error: '', isAcknowledged: true })
  t.like(await transfer(() => {}, fail), { error: 'disk failed', isAcknowledged: false })
})

test('a stream whose sender fails, disconnects or falls silent does not end normally', async (t) => {
  const lost = { stored: '', error: 'lost the connection to the peer', isAcknowledged: false }
  t.deepEqual(await transfer(fail), { ...lost, error: 'disk failed' })
  t.deepEqual(await transfer((home) => home.frames.close()), lost)
  const wait = (_: Side, standby: Side): void => {
    for (let ms = 0; ms <= PING_TIMEOUT_MS; ms += PING_INTERVAL_MS) standby.tick()
  }
  t.deepEqual(await transfer(wait), lost)
})
