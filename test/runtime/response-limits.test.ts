// No response of another server is read into memory without a limit.
import { readdirSync, readFileSync } from 'node:fs'
import { Readable } from 'node:stream'
import test from 'ava'
import { pageReader } from '../../src/runtime/registry/transport.js'

test("the pages of a registry's list share one limit", async (t) => {
  const read = pageReader(10)
  const page = (): Readable => Readable.from([Buffer.from('12345')])
  for (const _ of [1, 2]) t.is(String(await read(page())), '12345')
  await t.throwsAsync(read(page()), { message: /longer than 10 bytes/ })
})

test("the daemon reads no HTTP body whole, unless the client's agent limits it", (t) => {
  const packages = /^(api|build|buildkit|common|daemon|engine|manager|node|overlay|runtime|worker)\/.*\.ts$/
  const unlimited = (readdirSync('src', { recursive: true }) as string[]).filter((file) => {
    const source = packages.test(file) ? readFileSync(`src/${file}`, 'utf8') : ''
    return (
      /(response|answer|body)\.(text|json|arrayBuffer|bytes|blob)\(\)/.test(source) &&
      !source.includes('maxResponseSize')
    )
  })
  t.deepEqual(unlimited, [], 'use readStreamStart of src/common/bounded-read.ts')
})
