import test, { type ExecutionContext } from 'ava'
import {
  JobResult,
  NodeAvailability,
  Overlap,
  RestartCondition,
  RestartPolicy,
  Schedule,
  ServiceAction,
  TaskState,
} from '#proto'
import { stateOf } from '../../../src/manager/objects/index.js'
import { RUNS, type ServiceOptions, startCluster } from '../support/cluster.js'

const MINUTE = 60_000
const GLOBAL = { globalJob: {} }
const ONE_AT_A_TIME = { replicatedJob: { maxConcurrent: 1, totalCompletions: 3 } }

/** A job whose tasks run for 100 s and need 8 s to stop. `mostAtOnce` includes those that are stopping. */
async function slowJob(t: ExecutionContext, nodes: number, options: ServiceOptions) {
  const c = await startCluster(nodes, { behaviours: { job: { ...RUNS, runMs: 100_000, stopMs: 8000 } } })
  t.teardown(() => c.stop())
  const id = await c.createService('job', { image: 'job', ...options })
  let most = 0
  c.checks.push(() => {
    most = Math.max(most, c.tasks(id).filter((task) => stateOf(task) === TaskState.TASK_RUNNING).length)
  })
  return { c, id, mostAtOnce: () => most }
}

for (const [name, mode] of Object.entries({ global: GLOBAL, replicated: ONE_AT_A_TIME })) {
  test(`a ${name} job that is run again starts when its old task has stopped`, async (t) => {
    const { c, id, mostAtOnce } = await slowJob(t, 1, { mode })
    // The replicated job is in its second slot by then.
    await c.clock.advance(mode === GLOBAL ? 1000 : 110_000)
    await c.operate(id, ServiceAction.SERVICE_RESTART)
    await c.clock.advance(9000)
    t.is(c.running(id).length, 1)
    t.is(mostAtOnce(), 1)
  })

  test(`a ${name} job whose node is drained and active again does not run twice`, async (t) => {
    const { c, id, mostAtOnce } = await slowJob(t, 1, { mode })
    for (const availability of [NodeAvailability.DRAIN, NodeAvailability.ACTIVE]) {
      await c.clock.advance(1000)
      await c.setNode('n1', { availability })
    }
    await c.clock.advance(9000)
    t.is(c.running(id).length, 1)
    t.is(mostAtOnce(), 1)
  })

  test(`a scheduled run of a ${name} job that replaces another does not overlap it`, async (t) => {
    const schedule = Schedule.create({ cron: '* * * * *', overlap: Overlap.OVERLAP_REPLACE })
    const { c, id, mostAtOnce } = await slowJob(t, 1, { mode, spec: { schedule } })
    await c.clock.advance(3 * MINUTE)
    t.is(c.service(id).jobStatus!.runs[0]!.result, JobResult.RUN_REPLACED)
    t.is(mostAtOnce(), 1)
  })
}

test('a run of a global job has the result of a task whose node was paused meanwhile', async (t) => {
  const schedule = Schedule.create({ cron: '0 0 1 1 *' })
  const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_NONE })
  const { c, id } = await slowJob(t, 2, { mode: GLOBAL, task: { restart }, spec: { schedule } })
  await c.operate(id, ServiceAction.SERVICE_RESTART)
  await c.clock.advance(1000)
  const [first, second] = c.running(id)
  await c.setNode(second!.nodeId, { availability: NodeAvailability.PAUSE })
  await c.report(first!.id, TaskState.TASK_COMPLETE)
  await c.clock.advance(1000)
  await c.report(second!.id, TaskState.TASK_FAILED)
  await c.clock.advance(1000)
  t.is(c.service(id).jobStatus!.runs[0]!.result, JobResult.RUN_FAILED)
})
