import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { takeShutdownPolicy } from '../../src/daemon/shutdown-policy.js'

test("the host's shutdown is no restart, even during an upgrade", (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-shutdown-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  writeFileSync(join(dir, 'when-stopped'), 'keep\n')
  t.is(takeShutdownPolicy(dir, true), 'end')
  t.is(takeShutdownPolicy(dir, false), 'keep')
  t.is(takeShutdownPolicy(dir, false), null)
})
