import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { allocatableOf, resolveSystemReserved, systemReservedError } from '../../src/daemon/system-reserved.js'

const MIB = 2 ** 20

test('the default reservation grows with the host, up to half of it or 2 GiB', (t) => {
  const reservedMib = (setting: string, mib: number): number =>
    mib - allocatableOf(setting, { memoryBytes: mib * MIB, pids: 32_768 }).memoryBytes / MIB
  t.deepEqual(
    [512, 2048, 8192, 65_536].map((mib) => reservedMib('on', mib)),
    [256, 422, 729, 2048],
  )
  t.is(reservedMib('3g', 4096), 3072)
  t.like(allocatableOf('on', { memoryBytes: MIB, pids: 30_000 }), { pids: 27_000, pidsPerContainer: 13_500 })
})

test('a setting that cannot be applied is refused with its value', (t) => {
  const error = (setting: string, parent = '/shoal'): string => systemReservedError(setting, parent, 1024 * MIB) ?? ''
  for (const setting of ['on', 'off', 'auto', '512m']) t.is(error(setting), '')
  for (const setting of ['', '512', '10%', '-1g']) t.true(error(setting).includes(`"${setting}": use off, auto, on`))
  t.regex(error('1g'), /too little of this host's 1GiB/)
  t.regex(error('on', 'system.slice'), /share the cgroup parent system.slice/)
})

test('auto stays on for a new data root, and off for that of an earlier version', async (t) => {
  for (const isNew of [true, false]) {
    const root = mkdtempSync(join(tmpdir(), 'shoal-reserved-'))
    t.teardown(() => rmSync(root, { recursive: true }))
    if (isNew) t.is(await resolveSystemReserved('auto', root), 'on')
    mkdirSync(join(root, 'engine'))
    t.is(await resolveSystemReserved('auto', root), isNew ? 'on' : 'off')
    t.is(await resolveSystemReserved('1g', root), '1g')
  }
})
