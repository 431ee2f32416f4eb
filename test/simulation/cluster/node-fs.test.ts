import fs from 'node:fs'
import promises from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { createGunzip, createGzip } from 'node:zlib'
import test from 'ava'
import { treeDigest } from '../../../src/common/directory-tree.js'
import { simulate } from './run.js'

/** Returns the result or the error code of each call. */
async function exercise(root: string): Promise<unknown[]> {
  const at = (name: string): string => `${root}/${name}`
  const calls: (() => unknown)[] = [
    () => fs.mkdirSync(at('a/b'), { recursive: true }) === at('a'),
    () => fs.mkdirSync(at('a')),
    () => fs.writeFileSync(at('missing/f'), ''),
    () => promises.writeFile(at('a/f'), 'one', { mode: 0o600 }),
    () => fs.writeFileSync(at('a/f'), '', { flag: 'wx' }),
    () => fs.appendFileSync(at('a/f'), 'two'),
    () => fs.writeFileSync(at('a/large'), Buffer.alloc(200_000, 'x')),
    () => fs.symlinkSync('../f', at('a/b/link')),
    () => [fs.readFileSync(at('a/b/link'), 'utf8'), fs.statSync(at('a/b/link')).mode],
    () => [fs.lstatSync(at('a/b/link')).isSymbolicLink(), fs.realpathSync(at('a/b/link')) === at('a/f')],
    () => fs.readdirSync(at('a'), { withFileTypes: true }).map((entry) => [entry.name, entry.isFile()]),
    () => fs.readFileSync(at('a')),
    () => fs.statSync(at('a/f/g')),
    () => fs.rmdirSync(at('a')),
    () => fs.renameSync(at('a'), at('a/b/c')),
    () => fs.renameSync(at('a/f'), at('a/b')),
    async () => {
      const file = await promises.open(at('a/f'), 'r+')
      await promises.rename(at('a'), at('moved'))
      await file.write(Buffer.from('X'), 0, 1, 1)
      await file.truncate(8)
      await file.close()
      return promises.readFile(at('moved/f'), 'latin1')
    },
    () => treeDigest({ path: at('moved') }),
    () => pipeline(Readable.from(['some ', 'text']), createGzip(), fs.createWriteStream(at('text.gz'))),
    () => text(fs.createReadStream(at('text.gz')).pipe(createGunzip())),
    () => promises.rm(at('moved'), { recursive: true }),
    () => promises.readdir(root),
  ]
  const results: unknown[] = []
  for (const call of calls) results.push(await (async () => call())().catch((error) => error.code ?? error))
  return results
}

test.serial('the files of a run behave like those of the machine, and have the simulated time', async (t) => {
  const real = fs.realpathSync(fs.mkdtempSync(`${tmpdir()}/node-fs-`))
  t.teardown(() => fs.rmSync(real, { recursive: true }))
  const expected = await exercise(real)
  await simulate({ hosts: ['m1'] }, async (sim) => {
    const root = `${sim.directory}/test`
    fs.mkdirSync(root)
    t.deepEqual(await exercise(root), expected)
    t.is(Math.floor(fs.statSync(`${root}/text.gz`).mtimeMs), sim.clock.now())
  })
  t.false(fs.existsSync('/simulated'))
})
