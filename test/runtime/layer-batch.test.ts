import { existsSync, mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { ShoalError } from '../../src/common/index.js'
import { LayerBatch } from '../../src/runtime/snapshot/layer-batch.js'
import { LAYER_TOOL, noise, tarOf, temporaryDirectory, tool } from './image-kit.js'

function newBatch(t: ExecutionContext): LayerBatch {
  const batch = new LayerBatch(tool)
  t.teardown(() => batch.end())
  return batch
}

test('one process runs many commands, each with its own input, result and failure', async (t) => {
  const batch = newBatch(t)
  const dir = temporaryDirectory(t)
  const content = (i: number): Buffer => noise(i * 40_000 + 1, i + 1)
  const answers = await Promise.all(
    Array.from({ length: 20 }, async (_, i) => {
      const root = join(dir, `${i}`)
      mkdirSync(root)
      const tar = i === 7 ? Buffer.from('not a tar at all, '.repeat(100)) : tarOf([{ name: 'data', data: content(i) }])
      // In pieces, as they come from a connection.
      const { done } = await batch.start(['apply', '--root', root], [tar.subarray(0, 100), tar.subarray(100)])
      return done.catch((e: unknown) => e)
    }),
  )
  for (const [i, answer] of answers.entries())
    if (i === 7) {
      t.true(answer instanceof ShoalError)
      t.is((answer as ShoalError).code, 'layerTool')
      t.regex((answer as ShoalError).message, /cannot read the/)
    } else {
      t.like(answer, { sizeBytes: content(i).length, entries: 1 })
      t.true(readFileSync(join(dir, `${i}/data`)).equals(content(i)))
    }
})

test('a command may name thousands of trees, and flushes those files that are there', async (t) => {
  const batch = newBatch(t)
  const dir = temporaryDirectory(t)
  const paths = Array.from({ length: 3000 }, (_, i) => join(dir, `${i}`))
  for (const path of paths.slice(0, 300)) mkdirSync(path)
  t.deepEqual(await batch.run('flush', ['--', ...paths]), {})
  await t.throwsAsync(batch.run('flush', ['--', `${LAYER_TOOL}/x`]), { message: /cannot open a file: Not a directory/ })
  t.deepEqual(await batch.run('remove', ['--', ...paths]), {})
  t.deepEqual(readdirSync(dir), [])
})

test('a batch that nobody asked for anything starts no process, and its end waits for what still works', async (t) => {
  await new LayerBatch({ start: () => t.fail() } as never).end()
  const batch = newBatch(t)
  const dir = temporaryDirectory(t)
  const doomed = join(dir, 'doomed')
  for (let i = 0; i < 200; i++) mkdirSync(join(doomed, `${i}/x`), { recursive: true })
  const { done } = await batch.start(['remove', '--root', doomed], [])
  await batch.end()
  t.false(existsSync(doomed))
  t.deepEqual(await done, {})
  t.deepEqual(readdirSync(dir), [])
})

test('when the process dies, or cannot be started, pending commands are rejected', async (t) => {
  const batch = newBatch(t)
  // The program ends at a request that it cannot read.
  const asked = [batch.run('remove', ['--root', '/nonexistent']), batch.run(''.padEnd(5 << 20, 'x'), [])]
  const reasons = await Promise.all(asked.map((done) => done.catch((e: Error) => e.message)))
  t.regex(String(reasons[1]), /a request with 5242881 bytes of arguments/)
  const { LayerTool } = await import('../../src/runtime/index.js')
  const broken = new LayerBatch(new LayerTool(`${LAYER_TOOL}-none`))
  await t.throwsAsync(async () => (await broken.start(['remove'], [])).done, { message: /cannot start/ })
})
