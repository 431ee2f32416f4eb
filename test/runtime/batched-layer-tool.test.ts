import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { BatchedLayerTool } from '../../src/runtime/snapshot/batched-layer-tool.js'
import type { LayerProcess } from '../../src/runtime/snapshot/layer-tool.js'
import { FakeClock } from '../manager/support/fake-clock.js'
import { LAYER_TOOL } from './image-kit.js'

test('commands in turn share a process, which ends after a failure or a pause', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-batch-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const [clock, started] = [new FakeClock(), [] as LayerProcess[]]
  const tool = new (class extends BatchedLayerTool {
    override start(command: string, args: readonly string[]): LayerProcess {
      started.push(super.start(command, args))
      return started.at(-1)!
    }
  })(LAYER_TOOL, clock)
  const measure = () => tool.run('usage', ['--', dir])
  for (let i = 0; i < 3; i++) t.deepEqual(await measure(), { bytes: [0] })
  t.is(started.length, 1)
  await Promise.all([measure(), measure()])
  t.is(started.length, 2)
  await t.throwsAsync(tool.run('sync', ['--root', join(dir, 'missing')]), { message: /missing/ })
  await Promise.all([measure(), measure()])
  t.is(started.length, 3)
  await clock.advance(15_000)
  await t.notThrowsAsync(Promise.all(started.map(({ done }) => done)))
})
