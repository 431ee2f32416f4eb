import test from 'ava'
import { CleanedUp, CleanUp, Node } from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import { Pruner } from '../../../src/worker/executor/pruner.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

/** What a node reports for a request that is valid for ten minutes, and how often it has pruned. */
async function pruneWithClockAhead(aheadMs: number): Promise<{ report: CleanedUp | null; runs: number }> {
  const clock = new FakeClock()
  const cleanUp = CleanUp.create({ id: 'p1', until: { seconds: clock.now() / 1000 + 600, nanos: 0, clockOffsetMs: 0 } })
  clock.offsetMs = aheadMs
  let runs = 0
  const prune = async (): Promise<number> => {
    runs++
    return 42
  }
  const pruner = new Pruner({ clock, logger: nullLogger, cleanUp: prune })
  await new Promise<void>((done) => pruner.handleNodeUpdate(Node.create({ cleanUp }), done))
  return { report: pruner.cleaned, runs }
}

test('a node prunes on request and reports what that has freed', async (t) => {
  t.deepEqual(await pruneWithClockAhead(0), { report: CleanedUp.create({ id: 'p1', reclaimedBytes: 42 }), runs: 1 })
})

test('a node whose clock is far ahead removes nothing, and says why', async (t) => {
  const { report, runs } = await pruneWithClockAhead(3_600_000)
  t.deepEqual([report?.id, runs], ['p1', 0])
  t.regex(report!.error, /clock is far ahead .*synchronize the clocks/)
})
