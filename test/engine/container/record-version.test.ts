// Records of containers and plugins that a later Shoal wrote are refused, and stay as they are.
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { nullLogger, RecordDatabase } from '../../../src/common/index.js'
import { type ContainerRecord, RecordStore } from '../../../src/engine/container/record.js'
import { PluginStore } from '../../../src/engine/plugins/store.js'
import type { PluginDistribution } from '../../../src/runtime/index.js'

test('a container whose record has a later version is refused by name, and its record stays as it is', async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'shoal-record-'))
  t.teardown(() => rmSync(root, { recursive: true }))
  const place = { path: join(root, 'engine'), scratchDir: root }
  const database = new RecordDatabase<object>(place)
  const written = { version: 2, id: 'c1', name: 'web', field: 'of later days' }
  await database.open()
  await database.write([{ key: 'c1', value: written }], true)
  await database.close()
  const store = new RecordStore(place)
  await t.throwsAsync(store.open(), {
    message: `the record of container web in ${place.path} has format 2, this shoald reads format 1: use the version of Shoal that wrote it, or a later one`,
  })
  const again = new RecordDatabase<ContainerRecord>(place)
  t.deepEqual((await again.open()) as unknown, [['c1', written]])
  await again.close()
})

test('a plugin whose record has a later version is refused by name, and keeps its trees', async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'shoal-plugins-'))
  t.teardown(() => rmSync(root, { recursive: true }))
  const dir = join(root, 'p1')
  mkdirSync(join(dir, 'tree-of-later-days'), { recursive: true })
  writeFileSync(join(dir, 'plugin.json'), '{"version":3,"id":"p1","name":"vendor/volumes:latest"}')
  const files = { remove: () => Promise.reject(new Error('nothing is to be removed')) }
  const store = new PluginStore(root, files as unknown as PluginDistribution, nullLogger)
  await t.throwsAsync(store.open(), { message: /^plugin vendor\/volumes:latest in .* has format 3, this shoald reads/ })
  t.true(readFileSync(join(dir, 'plugin.json'), 'utf8').includes('"version":3'))
})
