import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { nullLogger } from '../../src/common/index.js'
import { type Migration, migrateDataRoot } from '../../src/daemon/data-root-format.js'

function dataRoot(t: ExecutionContext, format?: string): string {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-format-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  if (format !== undefined) writeFileSync(join(dir, 'format'), format)
  return dir
}
const said = (dir: string): unknown => JSON.parse(readFileSync(join(dir, 'format'), 'utf8'))

/** Two migrations that record their calls; the second can be made to fail. */
function steps(fails: () => boolean): Record<number, Migration> {
  const note = (dir: string, line: string): void => writeFileSync(join(dir, 'notes'), `${line}\n`, { flag: 'a' })
  return {
    1: async (dir) => note(dir, 'one to two'),
    2: async (dir) => {
      note(dir, 'two to three')
      if (fails()) throw new Error('the power goes off')
    },
  }
}

test('a data root without the file is of format 1, and says so from then on', async (t) => {
  const dir = dataRoot(t)
  await migrateDataRoot(dir, '0.1.0', nullLogger)
  t.deepEqual(said(dir), { format: 1, writtenBy: '0.1.0' })
  await migrateDataRoot(dir, '0.1.9', nullLogger)
  t.deepEqual(said(dir), { format: 1, writtenBy: '0.1.0' }, 'nothing was changed by the later version')
})

test('a later format is refused with who wrote it and what to do, and nothing is touched', async (t) => {
  const dir = dataRoot(t, '\uFEFF{ "format": 2,\r\n "writtenBy": "0.4.0" }\r\n')
  const before = readFileSync(join(dir, 'format'))
  await t.throwsAsync(migrateDataRoot(dir, '0.1.0', nullLogger), {
    message: `data root ${dir} has format 2, this shoald reads format 1: use the version of Shoal that wrote it (0.4.0), or a later one`,
  })
  t.deepEqual(readFileSync(join(dir, 'format')), before)
})

test('an earlier format is brought to this one step by step', async (t) => {
  const dir = dataRoot(t)
  await migrateDataRoot(dir, '0.3.0', nullLogger, { format: 3, steps: steps(() => false) })
  t.is(readFileSync(join(dir, 'notes'), 'utf8'), 'one to two\ntwo to three\n')
  t.deepEqual(said(dir), { format: 3, writtenBy: '0.3.0' })
})

test('steps that were broken off go on where they were, and an earlier version keeps away meanwhile', async (t) => {
  const dir = dataRoot(t, '{"format":1,"writtenBy":"0.1.0"}')
  let fails = true
  const options = { format: 3, steps: steps(() => fails) }
  await t.throwsAsync(migrateDataRoot(dir, '0.3.0', nullLogger, options), { message: 'the power goes off' })
  await t.throwsAsync(migrateDataRoot(dir, '0.1.0', nullLogger), {
    message: /has format 3, .* \(0\.3\.0\), or a later one/,
  })
  fails = false
  await migrateDataRoot(dir, '0.3.1', nullLogger, options)
  t.is(readFileSync(join(dir, 'notes'), 'utf8'), 'one to two\ntwo to three\ntwo to three\n')
  t.deepEqual(said(dir), { format: 3, writtenBy: '0.3.1' })
})

test('a file that says something else is an error with its text and the remedy', async (t) => {
  for (const text of ['', 'one', '{"format":"1"}', '{"format":0}', 'null']) {
    const dir = dataRoot(t, text)
    await t.throwsAsync(
      migrateDataRoot(dir, '0.1.0', nullLogger),
      { message: /should be like \{"format":1,.* remove it if/ },
      text,
    )
    t.true(existsSync(join(dir, 'format')))
  }
})
