import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { checkKeyFile, saveKey } from '../../src/cli/backup/key-file.js'

test('a key file is private and never overwritten, and a key that cannot be saved is printed', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-key-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const path = join(dir, 'main.key')
  const printed: string[] = []
  const cli = { out: (text: string) => void printed.push(text) }
  await checkKeyFile(path)
  await saveKey(cli, path, 'one')
  t.is(statSync(path).mode & 0o777, 0o600)
  await t.throwsAsync(checkKeyFile(path), { message: /it exists/ })
  await t.throwsAsync(checkKeyFile(join(dir, 'missing/key')), { message: /ENOENT/ })
  await t.throwsAsync(saveKey(cli, path, 'two'), { message: /save the printed key/ })
  t.deepEqual([readFileSync(path, 'utf8'), printed], ['one\n', ['two\n']])
})
