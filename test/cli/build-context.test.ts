import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import test from 'ava'
import { openContext } from '../../src/cli/build/build-context.js'

test('a Dockerfile outside the context keeps its name between builds, unless the context has that name', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'shoal-context-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  const nameOf = async (text: string): Promise<string> => {
    const stdin = Readable.from([Buffer.from(text)])
    const context = await openContext(directory, { file: '-', compress: false, stdin })
    await buffer(context.body!)
    return context.dockerfile
  }
  const name = await nameOf('FROM scratch')
  t.is(await nameOf('FROM scratch\nUSER 1'), name)
  writeFileSync(join(directory, name), '')
  t.not(await nameOf('FROM scratch'), name)
})
