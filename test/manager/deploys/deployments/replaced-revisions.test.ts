// The target of a rollback, after a release was replaced within its monitor period.
import test from 'ava'
import { TaskState } from '#proto'
import { rollbackRevision } from '../../../../src/manager/objects/index.js'
import { MS, RUNS } from '../../support/cluster.js'
import { type FileService, type StackFile, TestStack } from './stack.js'

const monitored = (image: string): FileService => ({ image, replicas: 2, update: { monitor: 600_000 * MS } })
const target = (s: TestStack): string =>
  rollbackRevision(s.revisions())!
    .services.map((spec) => spec.task!.container!.image)
    .join()

/** The stack 30 s after the deploy of its second release has begun. */
async function withSecond(file: StackFile): Promise<TestStack> {
  const s = await TestStack.create()
  s.behaviours.set('slow', { ...RUNS, startMs: 100_000 })
  s.behaviours.set('early', { ...RUNS, runMs: 20_000, end: TaskState.TASK_FAILED })
  s.behaviours.set('late', { ...RUNS, runMs: 40_000, end: TaskState.TASK_FAILED })
  await s.deploy({ web: { image: 'v1' } })
  await s.begin(file)
  await s.clock.advance(30_000)
  return s
}

test('a release that ran until it was replaced has worked, whichever client made or replaced it', async (t) => {
  const s = await withSecond({ web: monitored('v2') })
  await s.begin({ web: monitored('v3') })
  await s.clock.advance(30_000)
  await s.change('web', monitored('v4'))
  await s.clock.advance(30_000)
  t.is(target(s), 'v3')
  await s.change('web', monitored('v5'))
  await s.clock.advance(30_000)
  t.is(target(s), 'v4')
  await s.deploy({ web: { image: 'v6' } })
  await s.changeLeader()
  t.is(target(s), 'v5')
  t.deepEqual(
    s.revisions().flatMap((r) => (r.ranUntilReplaced ? r.services[0]!.task!.container!.image : [])),
    ['v2', 'v3', 'v4', 'v5'],
  )
})

test('an automatic rollback returns only to a release that has succeeded', async (t) => {
  const s = await withSecond({ web: monitored('v2') })
  t.is(await s.deploy({ web: { image: 'bad' } }, { rollbackOnFailure: true }), 'rolled_back')
  t.deepEqual([s.images(), target(s)], [{ web: 'v1' }, 'v2'])
})

const NOT_WORKING: Record<string, StackFile> = {
  'has not started': { web: monitored('slow') },
  'was restarted': { web: { image: 'v1' }, added: monitored('early') },
  'is partly deployed': { web: monitored('v2'), added: { needs: { web: 'completed_successfully' } } },
}
for (const [title, file] of Object.entries(NOT_WORKING))
  test(`a replaced release that ${title} has not worked`, async (t) => {
    const s = await withSecond(file)
    await s.deploy({ web: { image: 'v3' } })
    t.deepEqual([s.history().length, target(s)], [3, 'v1'])
  })

test('a release has not worked if the next one keeps its tasks, and they fail', async (t) => {
  const s = await withSecond({ web: monitored('late') })
  await s.begin({ web: monitored('late'), added: {} })
  t.true(s.revisions()[1]!.ranUntilReplaced)
  t.is(await s.finish(), 'failed')
  t.is(target(s), 'v1')
})
