import { linkSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { listDirectory } from '../../src/common/directory-listing.js'

test('a large directory is listed in byte order, while the event loop runs', async (t) => {
  const path = mkdtempSync(join(tmpdir(), 'listing-'))
  t.teardown(() => rmSync(path, { recursive: true }))
  writeFileSync(join(path, 'é'), '')
  for (let i = 0; i < 9000; i++) linkSync(join(path, 'é'), join(path, `${(i * 7919) % 9001}`))
  let hasRun = false
  setImmediate(() => {
    hasRun = true
  })
  const names = await listDirectory(path, { required: ['0', 'absent'] })
  t.true(hasRun)
  t.deepEqual(names, [...readdirSync(path, 'latin1'), 'absent'].sort())
  t.is((await listDirectory(path, { limit: 3 })).length, 3)
})
