import test, { type ExecutionContext } from 'ava'
import { JobResult, Overlap, Schedule, ServiceAction } from '#proto'
import { runAtOnce } from '../../../src/common/index.js'
import { ignoredLabels } from '../../../src/common/rules/known-labels.js'
import { serviceCondition } from '../../../src/manager/derived-state/index.js'
import { jobs } from '../../../src/manager/jobs/index.js'
import { blockedJobProblems } from '../../../src/manager/jobs/problems.js'
import { RUNS, type ServiceOptions, startCluster } from '../support/cluster.js'

const MINUTE = 60_000
const ONCE = { replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } }
const limit = (value: string) => ({ annotations: { name: 'job', labels: { 'shoal.job.timeout': value } } })

/** The image `hangs` never ends. */
async function job(t: ExecutionContext, options: ServiceOptions) {
  const c = await startCluster(2, { behaviours: { hangs: RUNS, slow: { ...RUNS, runMs: 90_000 } } })
  t.teardown(() => c.stop())
  const id = await c.createService('job', { image: 'hangs', mode: ONCE, ...options })
  return {
    c,
    id,
    condition: () => runAtOnce(serviceCondition(c.store.view(), c.service(id))),
    problems: () =>
      blockedJobProblems(c.store.view(), c.clock.now())
        .map((p) => p.cause)
        .join(),
  }
}

for (const [name, mode] of Object.entries({ replicated: ONCE, global: { globalJob: {} } }))
  test(`a ${name} job is stopped at its time limit, has failed, and can be run again`, async (t) => {
    const { c, id, condition } = await job(t, { mode, spec: limit('2m') })
    for (let round = 0; round < 2; round++) {
      await c.clock.advance(115_000)
      t.not(c.running(id).length, 0)
      await c.clock.advance(MINUTE)
      t.is(c.running(id).length, 0)
      t.like(condition(), {
        reason: 'task_failed',
        message: 'it took longer than its shoal.job.timeout, and was stopped',
      })
      await c.operate(id, ServiceAction.SERVICE_RESTART)
    }
  })

test('the time for which a job was stopped does not count, and a complete job stays so', async (t) => {
  const { c, id, condition } = await job(t, { image: 'slow', spec: limit('2m') })
  for (const action of [ServiceAction.SERVICE_STOP, ServiceAction.SERVICE_START]) {
    await c.operate(id, action)
    await c.clock.advance(5 * MINUTE)
  }
  t.is(condition().reason, 'completed')
})

test('after a run has timed out, the schedule goes on', async (t) => {
  const { c, id } = await job(t, { spec: { ...limit('20s'), schedule: Schedule.create({ cron: '* * * * *' }) } })
  await c.clock.advance(3 * MINUTE)
  const failed = { result: JobResult.RUN_FAILED, timedOut: true }
  t.like(c.service(id).jobStatus!.runs, [failed, failed])
})

for (const [overlap, cause] of [
  [Overlap.OVERLAP_SKIP, /has not ended, so later runs are skipped/],
  [Overlap.OVERLAP_WAIT, /has not ended, so later runs wait/],
  [Overlap.OVERLAP_REPLACE, /last 3 runs were replaced/],
] as const)
  test(`a job that hangs is a problem, for as long as it does: ${cause.source}`, async (t) => {
    const { c, id, problems } = await job(t, { spec: { schedule: Schedule.create({ cron: '* * * * *', overlap }) } })
    await c.clock.advance(2 * MINUTE)
    t.is(problems(), '')
    await c.clock.advance(2 * MINUTE)
    // For more runs than are listed.
    for (let i = 0; i < 25; i++) {
      await c.clock.advance(MINUTE)
      t.regex(problems(), cause)
    }
    await c.operate(id, ServiceAction.SERVICE_STOP)
    t.is(problems(), '')
  })

test('an hourly job is a problem at its first skipped run', async (t) => {
  const { c, problems } = await job(t, { spec: { schedule: Schedule.create({ cron: '@hourly' }) } })
  await c.clock.advance(121 * MINUTE)
  t.regex(problems(), /skipped/)
})

test('an invalid, misplaced or misspelt limit is not ignored', async (t) => {
  const validate = async (options: ServiceOptions) => {
    const { c, id } = await job(t, options)
    const change = {
      old: null,
      next: c.service(id),
      isRollback: false,
      caller: null,
      nowMs: 0,
      otherServices: () => [],
    }
    await c.store.update((tx) => jobs.admission!.validateService!(tx, change))
  }
  await validate({ spec: limit('1H30m') })
  for (const value of ['', '0', '30', '-1m', '10ms', 'soon'])
    await t.throwsAsync(validate({ spec: limit(value) }), { message: /shoal.job.timeout=.*give a duration/ })
  await t.throwsAsync(validate({ mode: { replicated: { replicas: 1 } }, spec: limit('1m') }), {
    message: /replicated-job/,
  })
  const remedies = (key: string) => ignoredLabels({ [key]: '1m' }, 'service').map((label) => label.remedy)
  t.deepEqual(remedies('shoal.job.timeout'), [])
  for (const key of ['shoal.job-timeout', 'shoal.job.timout']) t.deepEqual(remedies(key), ['write shoal.job.timeout'])
})
