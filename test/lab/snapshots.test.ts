import { mkdirSync, mkdtempSync, promises, readdirSync, rmSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { deleteSnapshot, listSnapshots, readSnapshot, saveSnapshot } from '../../src/lab/snapshots.js'

test('a snapshot stays if the one that was to replace it cannot take its name', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-snapshots-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  mkdirSync(join(dir, 'snapshots'))
  const plan = { dir, hosts: [] } as never
  const save = (engine: string): Promise<void> =>
    saveSnapshot({ plan, record: { plan, engine: { path: engine } }, stop: async () => {} } as never, 'one', {
      replace: true,
    })
  const { rename } = promises
  const setRename = (replacement: typeof rename): void => {
    promises.rename = replacement
    syncBuiltinESMExports()
  }
  await save('first')
  setRename((from, to) =>
    from === join(dir, 'snapshots/.partial') ? Promise.reject(new Error('EIO')) : rename(from, to),
  )
  await t.throwsAsync(save('second').finally(() => setRename(rename)))
  t.deepEqual([listSnapshots(plan), readSnapshot(plan, 'one').engine.path], [['one'], 'first'])
  await save('third')
  t.is(readSnapshot(plan, 'one').engine.path, 'third')
  await deleteSnapshot(plan, 'one')
  t.deepEqual(readdirSync(join(dir, 'snapshots')), [])
})
