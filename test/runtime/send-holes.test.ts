// volume-standby.test.ts gives the rewritten streams to `btrfs receive`.
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import test from 'ava'
import { withHoles } from '../../src/runtime/volume/send-holes.js'

const MAGIC = Buffer.from('btrfs-stream\0\x01\0\0\0', 'latin1')
const [SNAPSHOT, MKFILE, UNLINK, WRITE, CLONE, TRUNCATE, END] = [2, 3, 11, 15, 16, 17, 21]

const u16 = (value: number): Buffer => Buffer.from(new Uint16Array([value]).buffer)
const u64 = (value: number): Buffer => Buffer.from(new BigUint64Array([BigInt(value)]).buffer)

function command(type: number, attributes: Record<number, Buffer> = {}): Buffer {
  const body = Buffer.concat(Object.entries(attributes).flatMap(([id, value]) => [u16(+id), u16(value.length), value]))
  return Buffer.concat([u16(body.length), u16(0), u16(type), Buffer.alloc(4), body])
}

const write = (path: string, offset: number, data: Buffer): Buffer =>
  command(WRITE, { 15: Buffer.from(path), 18: u64(offset), 19: data })
const streamOf = (...commands: Buffer[]): Buffer =>
  Buffer.concat([MAGIC, command(SNAPSHOT, { 1: Buffer.alloc(16), 2: u64(1) }), ...commands, command(END)])

function rewrite(stream: Buffer, chunkBytes = stream.length): Promise<Buffer> {
  const count = Math.ceil(stream.length / chunkBytes)
  const chunks = Array.from({ length: count }, (_, i) => stream.subarray(i * chunkBytes, (i + 1) * chunkBytes))
  return buffer(withHoles(Readable.from(chunks)))
}

function typesIn(stream: Buffer): number[] {
  const types = []
  for (let at = MAGIC.length; at < stream.length; at += 10 + stream.readUInt32LE(at))
    types.push(stream.readUInt16LE(at + 4))
  return types
}

test('adjacent zeros of one file become one clone, however the stream is divided', async (t) => {
  const zeros = Buffer.alloc(8192)
  const stream = streamOf(
    write('a', 0, zeros),
    write('a', 8192, zeros),
    write('b', 16_384, zeros),
    write('b', 32_769, zeros),
  )
  const whole = await rewrite(stream)
  t.deepEqual(typesIn(whole), [SNAPSHOT, MKFILE, TRUNCATE, CLONE, CLONE, WRITE, CLONE, WRITE, UNLINK, END])
  for (const chunkBytes of [7, 4096]) t.deepEqual(await rewrite(stream, chunkBytes), whole)
})

test('data, another version and a stream that is cut off pass unchanged', async (t) => {
  const withData = streamOf(write('a', 0, Buffer.alloc(8192).fill(1, 8191)))
  const ofVersion2 = streamOf(write('a', 0, Buffer.alloc(8192))).fill(2, 13, 14)
  for (const stream of [withData, ofVersion2, withData.subarray(0, 5000), MAGIC.subarray(0, 5)])
    t.deepEqual(await rewrite(stream, 1000), stream)
})
