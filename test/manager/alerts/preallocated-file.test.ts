import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { writePreallocated } from '../../../src/manager/alerts/preallocated-file.js'
import { requireRoot } from '../../support/root.js'

test('a preallocated file takes new content on a full disk, and keeps the old one if that does not fit', async (t) => {
  requireRoot()
  const dir = mkdtempSync(join(tmpdir(), 'shoal-preallocated-'))
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=64k', 'disk', dir])
  t.teardown(() => {
    execFileSync('umount', [dir])
    rmdirSync(dir)
  })
  const path = join(dir, 'alerts.json')
  const read = (): unknown => JSON.parse(readFileSync(path, 'utf8'))
  await writePreallocated(path, '{}', 4096)
  t.throws(() => writeFileSync(join(dir, 'filler'), Buffer.alloc(1 << 20)), { code: 'ENOSPC' })

  for (const cause of ['ü'.repeat(1000), 'short']) {
    await writePreallocated(path, JSON.stringify({ cause }), 4096)
    t.deepEqual(read(), { cause })
  }
  await t.throwsAsync(writePreallocated(path, JSON.stringify('x'.repeat(5000)), 4096), { code: 'ENOSPC' })
  t.deepEqual(read(), { cause: 'short' })
})
