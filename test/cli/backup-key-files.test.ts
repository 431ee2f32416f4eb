import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import test from 'ava'
import type { FileStat } from '#proto/buildkit'
import { openContext } from '../../src/cli/build/build-context.js'
import { walkDirectory } from '../../src/cli/build/send-directory.js'
import { scanSource } from '../../src/cli/deploy/local-source.js'

const KEY = `SHLKEY-1-${'ab'.repeat(32)}`
const KEY_FILES = {
  'main.key': KEY,
  'sub/notes.txt': `Target main added.\r\n${KEY.toUpperCase()}\r\n`,
  'sub/utf16.txt': Buffer.from(`\ufeff${KEY}\r\n`, 'utf16le'),
}
const OTHER_FILES = { Dockerfile: 'FROM scratch', 'tls.key': `A key begins with SHLKEY-1-, ${'and so on '.repeat(9)}` }

test('builds and sent directories lack each file with a backup key, whatever its name and encoding', async (t) => {
  const path = mkdtempSync(join(tmpdir(), 'shoal-keys-'))
  t.teardown(() => rmSync(path, { recursive: true }))
  mkdirSync(join(path, 'sub'))
  for (const [name, content] of Object.entries({ ...KEY_FILES, ...OTHER_FILES }))
    writeFileSync(join(path, name), content)
  const keyPaths = Object.keys(KEY_FILES).map((name) => join(path, name))

  const reported: string[] = []
  const { entries } = walkDirectory(path, { include: [], exclude: [], follow: [] }, (file) => reported.push(file))
  const names = [...(entries as Iterable<FileStat>)].map((entry) => Buffer.from(entry.path).toString())
  t.deepEqual([names, reported], [['Dockerfile', 'sub', 'tls.key'], keyPaths])

  const source = await scanSource({ path, displayPath: '.' }, { projectDirectory: path })
  t.deepEqual(source.backupKeyFiles, keyPaths)
  const classic = await openContext(path, { file: '', compress: false, stdin: Readable.from([]) })
  for (const archive of [await buffer(source.archive()), await buffer(classic.body!)]) {
    t.true(archive.includes('tls.key'))
    for (const file of keyPaths) t.false(archive.includes(basename(file)), file)
  }

  const single = { path: keyPaths[0]!, fileName: 'main.key', displayPath: './main.key' }
  await t.throwsAsync(scanSource(single, { projectDirectory: path }), { message: /^.\/main.key has a backup key/ })
})
