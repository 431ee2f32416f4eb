import { readdirSync } from 'node:fs'
import test from 'ava'
import { DiskQueue } from '../../src/buildkit/client/disk-queue.js'
import { folder } from './fake-client.js'

test('what waits keeps its order, however much it is, and leaves no file', async (t) => {
  const dir = folder(t)
  const backlog = new DiskQueue<{ readonly n: number }>(dir)
  let [next, read] = [0, 0]
  const take = async (count: number): Promise<void> => {
    for (const end = read + count; read < end; read++) {
      if ((await backlog.peek())?.n !== read) t.fail(`${read} is not in its place`)
      backlog.drop()
    }
  }
  for (const [added, taken] of [
    [10, 5],
    [30_000, 20_000],
    [10_000, 20_005],
  ] as const) {
    for (const end = next + added; next < end; next++) await backlog.push({ n: next })
    await take(taken)
  }
  t.is(await backlog.peek(), null)
  t.true(backlog.isEmpty)
  t.deepEqual(readdirSync(dir), [])
  await backlog.close()
})
