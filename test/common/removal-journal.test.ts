import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { RecordDatabase } from '../../src/common/index.js'
import { smallDisk } from '../support/small-disk.js'

test('a removal without any space is durable, and is not applied to a later record of that key', async (t) => {
  const { dir, fill, free } = smallDisk(t, 8)
  const path = join(dir, 'records')
  const keysAtOpen = async (use?: (db: RecordDatabase<number>) => Promise<void>): Promise<string[]> => {
    const db = new RecordDatabase<number>({ path, scratchDir: tmpdir() })
    const records = await db.open()
    await use?.(db)
    await db.close()
    return records.map(([key]) => key)
  }
  await keysAtOpen((db) =>
    db.write(
      ['a', 'b'].map((key) => ({ key, value: 1 })),
      true,
    ),
  )
  rmSync(`${path}.reserve`)
  fill()
  await keysAtOpen(async (db) => {
    await Promise.all([
      db.writeState('a', 2, true),
      db.write([{ key: 'a' }], true),
      t.throwsAsync(db.write([{ key: 'c', value: 1 }], true)),
    ])
  })
  t.deepEqual(await keysAtOpen(), ['b'])
  const uncleared = readFileSync(`${path}.removals`)
  free()
  t.deepEqual(await keysAtOpen((db) => db.write([{ key: 'a', value: 3 }], true)), ['b'])
  writeFileSync(`${path}.removals`, uncleared)
  t.deepEqual(await keysAtOpen(), ['a', 'b'])
})
