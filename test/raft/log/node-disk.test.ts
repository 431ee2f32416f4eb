import { readdirSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { nodeDisk } from '../../../src/raft/log/index.js'
import { scratch } from './fixture.js'

const key = (i: number): Buffer => Buffer.from(`e${String(i).padStart(4, '0')}`)

test('discarded records give their disk space back, and the others stay', async (t) => {
  const dir = await scratch()
  t.teardown(() => rmSync(dir, { recursive: true }))
  const store = await nodeDisk().openStore(dir)
  for (let i = 0; i < 20; i++) await store.batch([{ type: 'put', key: key(i), value: Buffer.alloc(500_000, i) }])
  await store.discard(key(0), key(18))
  await store.close()
  const bytes = readdirSync(dir).reduce((sum, name) => sum + statSync(join(dir, name)).size, 0)
  t.true(bytes < 2_000_000, `${bytes} bytes`)

  const reopened = await nodeDisk().openStore(dir)
  const kept: [string, boolean][] = []
  for await (const [k, value] of reopened.records())
    kept.push([String(k), Buffer.alloc(500_000, 18 + kept.length).equals(value)])
  await reopened.close()
  t.deepEqual(kept, [
    ['e0018', true],
    ['e0019', true],
  ])
})
