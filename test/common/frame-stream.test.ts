import { PassThrough } from 'node:stream'
import test from 'ava'
import { FrameStream, type FrameStreamOptions, FrameType } from '../../src/common/frame-stream.js'
import { FakeClock } from '../manager/support/fake-clock.js'
import { frame, ScriptedPeer } from '../support/scripted-peer.js'

const LOST = { code: 'connectionLost', message: 'lost the connection to w1' }
const STREAM = Buffer.concat([frame(1, 'one'), frame(7), frame(1, 'two'), frame(8)])

const OPTIONS = { side: 'target', peer: 'w1' } as const

function open(options: Partial<FrameStreamOptions> = {}) {
  const [clock, peer] = [new FakeClock(), new ScriptedPeer()]
  return { clock, peer, frames: new FrameStream(peer.connection, { ...OPTIONS, clock, ...options }) }
}

async function readAll(frames: FrameStream): Promise<string[]> {
  const payloads: string[] = []
  for await (const { payload } of frames.untilEnd()) payloads.push(String(payload))
  return payloads
}

test('frames are read however their bytes are split, without the heartbeats', async (t) => {
  for (const size of [1, 7, STREAM.length]) {
    const { clock, peer, frames } = open()
    const reading = readAll(frames)
    for (let at = 0; at < STREAM.length; at += size) {
      peer.send(STREAM.subarray(at, at + size))
      await clock.settle()
    }
    t.deepEqual(await reading, ['one', 'two'])
  }
})

test('a stream that is cut off at any byte before the end of its end frame is an error', async (t) => {
  for (let length = 0; length < STREAM.length; length++) {
    const { peer, frames } = open()
    peer.send(STREAM.subarray(0, length))
    peer.close()
    await t.throwsAsync(readAll(frames), LOST)
  }
})

test('a read fails after the timeout without a byte, and time between reads does not count', async (t) => {
  const { clock, peer, frames } = open()
  await clock.advance(60_000)
  const failing = t.throwsAsync(frames.read(), LOST)
  await clock.advance(14_999)
  peer.send(frame(7))
  await clock.advance(14_999)
  t.false(peer.connection.destroyed)
  await clock.advance(1)
  t.true(peer.connection.destroyed)
  await failing
})

test('a side sends six heartbeats in each timeout, until its end frame', async (t) => {
  const { clock, peer, frames } = open()
  await clock.advance(15_000)
  t.deepEqual(peer.take(), Buffer.concat(Array(6).fill(frame(7))))
  frames.send(FrameType.end, 'result')
  await clock.advance(15_000)
  t.deepEqual(peer.take(), frame(8, 'result'))
})

test('with heartbeats in one direction, only their sender sends, and only their receiver times out', async (t) => {
  const outcomes = []
  for (const side of ['runClient', 'runNode', 'runManager'] as const) {
    const { clock, peer, frames } = open({ side })
    const types: number[] = []
    void (async () => {
      for (;;) types.push((await frames.read()).type)
    })().catch(() => {})
    peer.send(frame(7))
    await clock.advance(60_000)
    outcomes.push([side, peer.take().length > 0, peer.connection.destroyed, types])
  }
  t.deepEqual(outcomes, [
    ['runClient', true, false, []],
    ['runNode', false, true, []],
    ['runManager', false, false, [7]],
  ])
})

test('after the last end frame, the connection stays open until the other side closes it', async (t) => {
  const { clock, peer, frames } = open()
  const finishing = frames.finish()
  await clock.advance(14_999)
  t.deepEqual([peer.take(), peer.connection.destroyed], [frame(8), false])
  peer.close()
  await finishing
  t.true(peer.connection.destroyed)
})

test('a frame above the limit is refused by its header', async (t) => {
  const { peer, frames } = open({ side: 'runNode' })
  peer.send(frame(1, Buffer.alloc(2 ** 20)), frame(1, Buffer.alloc(2 ** 20 + 1)).subarray(0, 8))
  t.is((await frames.read()).payload.length, 2 ** 20)
  await t.throwsAsync(frames.read(), { code: 'frameTooLarge' })
  t.true(peer.connection.destroyed)
})

test('a large frame is written in pieces that a tunnel can carry', (t) => {
  const { peer, frames } = open()
  const payload = Buffer.alloc(5 * 2 ** 20, 'abc')
  frames.send(FrameType.data, payload)
  t.true(peer.writes.every(({ length }) => length <= 2 ** 20))
  t.true(peer.take().equals(frame(1, payload)))
})

test('a write waits for a slow reader, and fails when the signal closes the connection', async (t) => {
  const [clock, abort] = [new FakeClock(), new AbortController()]
  const frames = new FrameStream(new PassThrough(), { ...OPTIONS, clock, signal: abort.signal })
  const failing = t.throwsAsync(frames.write(FrameType.data, Buffer.alloc(2 ** 20)), LOST)
  await clock.settle()
  abort.abort()
  await failing
})
