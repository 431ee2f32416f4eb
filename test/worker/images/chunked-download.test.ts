import test from 'ava'
import { ChunkedDownload, type ChunkFetcher } from '../../../src/worker/images/chunked-download.js'

const DATA = Buffer.from(Array.from({ length: 1000 }, (_, i) => i % 251))

/** Sends what it is asked for when the test lets it. */
const lane = (name: string, log: string[], fail: (from: number) => boolean = () => false): ChunkFetcher => ({
  async fetch(from, to) {
    await new Promise((resolve) => setImmediate(resolve))
    if (fail(from)) throw new Error(`${name} broke`)
    log.push(name)
    return [DATA.subarray(from, from + 10), DATA.subarray(from + 10, to)]
  },
})

const read = async (stream: AsyncIterable<Uint8Array>): Promise<Buffer> => {
  const chunks: Uint8Array[] = []
  for await (const c of stream) chunks.push(c)
  return Buffer.concat(chunks)
}

test('pieces of several lanes come out in order, from the offset on', async (t) => {
  const log: string[] = []
  const stream = new ChunkedDownload({ from: 130, size: 1000, chunkBytes: 64, ahead: 4, onFailure: () => {} })
  for (const name of ['a', 'b', 'c']) stream.add(lane(name, log))
  t.deepEqual(await read(stream), DATA.subarray(130))
  t.deepEqual([...new Set(log)].sort(), ['a', 'b', 'c'])
  t.is(log.length, Math.ceil(870 / 64))
})

test('the chunks of a failed fetcher are retried by another, even one added later', async (t) => {
  const log: string[] = []
  const broken: string[] = []
  const stream: ChunkedDownload = new ChunkedDownload({
    ...{ from: 0, size: 1000, chunkBytes: 100, ahead: 4 },
    onFailure(_lane, error) {
      broken.push((error as Error).message)
      stream.add(lane('b', log))
    },
  })
  stream.add(lane('a', log, (from) => from >= 300))
  t.deepEqual(await read(stream), DATA)
  t.deepEqual(broken, ['a broke'])
  t.deepEqual(log, ['a', 'a', 'a', ...Array(7).fill('b')])
})

test('without a fetcher the reader gets an error, and can resume', async (t) => {
  const stream = new ChunkedDownload({ from: 0, size: 1000, chunkBytes: 100, ahead: 4, onFailure: () => {} })
  stream.add(lane('a', [], (from) => from === 200))
  const got: Uint8Array[] = []
  await t.throwsAsync(
    async () => {
      for await (const c of stream) got.push(c)
    },
    { code: 'registryBroken' },
  )
  t.deepEqual(Buffer.concat(got), DATA.subarray(0, 200))
})

test('a slow reader holds the lanes up', async (t) => {
  const log: string[] = []
  const stream = new ChunkedDownload({ from: 0, size: 1000, chunkBytes: 100, ahead: 3, onFailure: () => {} })
  stream.add(lane('a', log))
  const reader = stream[Symbol.asyncIterator]()
  await reader.next()
  for (let i = 0; i < 20; i++) await new Promise((resolve) => setImmediate(resolve))
  t.is(log.length, 3)
  await reader.return(undefined)
})
