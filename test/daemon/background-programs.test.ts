import { spawn } from 'node:child_process'
import { mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs'
import { getPriority, tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { systemClock } from '../../src/common/index.js'
import { nullLogger } from '../../src/common/log.js'
import { deprioritizeBackgroundPrograms } from '../../src/daemon/background-programs.js'
import { until } from '../support/until.js'

test('without a reservation, all threads of restic get a higher nice value, and other programs keep theirs', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'background-programs-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  // Node.js stands in for restic as a program with several threads.
  symlinkSync(process.execPath, join(dir, 'restic'))
  await deprioritizeBackgroundPrograms(null, systemClock, nullLogger)
  const [other, restic] = [spawn('cat'), spawn(join(dir, 'restic'), ['-e', 'process.stdin.resume()'])]
  t.teardown(() => {
    for (const child of [other, restic]) child.kill()
  })
  const wanted = Math.min(getPriority() + 10, 19)
  await until('all threads have the value', () => {
    const threads = readdirSync(`/proc/${restic.pid}/task`)
    return threads.length > 1 && threads.every((id) => getPriority(Number(id)) === wanted)
  })
  t.is(getPriority(other.pid), getPriority())
})
