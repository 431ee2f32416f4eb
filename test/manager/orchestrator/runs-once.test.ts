import test, { type ExecutionContext } from 'ava'
import { ContainerSpec, RestartCondition, RestartPolicy, TaskState, UpdateState } from '#proto'
import { stateOf } from '../../../src/manager/objects/index.js'
import { RUNS, startCluster } from '../support/cluster.js'

const EXITS = { ...RUNS, runMs: 1000 }
const behaviours = { v1: EXITS, v2: EXITS, fails: { ...RUNS, failsIn: TaskState.TASK_STARTING } }

/** Two replicas that are restarted only on failure, updated through these images. */
async function updated(t: ExecutionContext, image: string, ...updates: string[]) {
  const c = await startCluster(2, { behaviours })
  t.teardown(() => c.stop())
  const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_ON_FAILURE })
  const id = await c.createService('init', { image, replicas: 2, task: { restart } })
  for (const next of updates) {
    await c.clock.advance(30_000)
    const container = ContainerSpec.create({ image: next })
    await c.updateService(id, (spec) => ({ ...spec, task: { ...spec.task!, container } }))
    await c.clock.advance(500)
    if (updates.length === 1) await c.changeLeader()
  }
  await c.clock.advance(30_000)
  return { c, id }
}

test('the update of a service whose tasks had completed succeeds when the new ones exit with 0', async (t) => {
  for (const updates of [['v2'], ['fails', 'v2']]) {
    const { c, id } = await updated(t, 'v1', ...updates)
    t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED)
    const done = c.tasks(id).filter((x) => x.spec!.container!.image === 'v2' && stateOf(x) === TaskState.TASK_COMPLETE)
    t.is(done.length, 2)
  }
})

test('an update is still paused if such a task fails, or if a server is replaced by one that exits with 0', async (t) => {
  for (const [from, to] of [
    ['v1', 'fails'],
    ['nginx', 'v2'],
  ] as const) {
    const { c, id } = await updated(t, from, to)
    t.is(c.updateState(id), UpdateState.UPDATE_PAUSED)
  }
})
