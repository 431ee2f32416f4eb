// Jobs that run by themselves. Time zones and the calendar are the library's; what is tested here is which runs come about.
import test from 'ava'
import { JobResult, Overlap, Schedule, ServiceAction, TaskState } from '#proto'
import { lastDue, millis, nextDue } from '../../../src/manager/objects/index.js'
import { RUNS, TestCluster } from '../support/cluster.js'

const MINUTE = 60_000
const HOUR = 60 * MINUTE
const iso = (ms: number | null): string => (ms === null ? '' : new Date(ms).toISOString().slice(0, 16))

/** Two nodes, and a job that takes `runMs` each quarter past the hour. The clock says 22:13. */
async function scheduled(runMs: number, fields: Partial<Schedule> = {}, end: TaskState = TaskState.TASK_COMPLETE) {
  const c = new TestCluster()
  c.behaviours.set('job', { ...RUNS, runMs, end })
  await c.init(2)
  c.start()
  const schedule = Schedule.create({ cron: '15 * * * *', ...fields })
  const mode = { replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } }
  const restart = { condition: 1 as const, delay: null, maxAttempts: 0, window: null }
  const id = await c.createService('job', { image: 'job', mode, task: { restart }, spec: { schedule } })
  const word = (result: JobResult): string =>
    Object.entries(JobResult)
      .find(([, v]) => v === result)![0]
      .slice(4)
  const runs = (): string[] =>
    c.service(id).jobStatus!.runs.map((r) => `${iso(r.due && millis(r.due)).slice(11)} ${word(r.result)}`)
  return { c, id, runs }
}

test('a job with a schedule runs when it is due and not when it is made, and once, whoever leads', async (t) => {
  const { c, id, runs } = await scheduled(MINUTE)
  await c.clock.advance(MINUTE)
  t.deepEqual(c.tasks(id), [])
  await c.clock.advance(MINUTE)
  t.is(c.running(id).length, 1)
  await c.changeLeader()
  await c.clock.advance(HOUR)
  t.deepEqual(runs(), ['22:15 COMPLETE', '23:15 UNDER_WAY'])
  await c.clock.advance(MINUTE)
  t.deepEqual(runs(), ['22:15 COMPLETE', '23:15 COMPLETE'])
  t.is(iso(millis(c.service(id).jobStatus!.next)).slice(11), '00:15')
  await c.operate(id, ServiceAction.SERVICE_RESTART)
  await c.clock.advance(2 * MINUTE)
  t.deepEqual(runs().slice(2), [' COMPLETE'], 'by hand')
  await c.stop()
})

test('a clock that is set back a little repeats no run, and after a large correction the schedule goes on', async (t) => {
  const { c, runs } = await scheduled(MINUTE)
  await c.clock.advance(5 * MINUTE)
  c.clock.offsetMs = -10 * MINUTE
  await c.changeLeader()
  await c.clock.advance(15 * MINUTE)
  t.deepEqual(runs(), ['22:15 COMPLETE'])
  c.clock.offsetMs = -48 * HOUR
  await c.clock.advance(2 * HOUR)
  t.deepEqual(runs(), ['22:15 COMPLETE', '23:15 COMPLETE', '00:15 COMPLETE'])
  await c.stop()
})

test('a run begins in time although the clock was behind until just before', async (t) => {
  const { c, runs } = await scheduled(MINUTE)
  await c.clock.advance(5 * MINUTE)
  c.clock.offsetMs = -HOUR
  await c.changeLeader()
  await c.clock.advance(56 * MINUTE)
  c.clock.offsetMs = 0
  await c.clock.advance(15 * MINUTE)
  t.deepEqual(runs(), ['22:15 COMPLETE', '23:15 COMPLETE'])
  await c.stop()
})

test('a run that fails for good is recorded; the next one comes all the same', async (t) => {
  const { c, runs } = await scheduled(MINUTE, {}, TaskState.TASK_FAILED)
  await c.clock.advance(2 * HOUR)
  t.deepEqual(runs(), ['22:15 FAILED', '23:15 FAILED'])
  await c.stop()
})

test('after a time without managers the last due run is caught up, once, if that is wanted; else it is recorded as missed', async (t) => {
  for (const [catchUp, result] of [
    [0, 'MISSED'],
    [30 * MINUTE * 1e6, 'COMPLETE'],
  ] as const) {
    const { c, runs } = await scheduled(MINUTE, { catchUp })
    await c.stop()
    await c.clock.advance(2 * HOUR + 20 * MINUTE)
    c.start()
    await c.clock.advance(5 * MINUTE)
    t.deepEqual(runs(), [`00:15 ${result}`])
    await c.stop()
  }
})

test('what is due while the last run goes on is skipped, waits, or takes its place', async (t) => {
  for (const [overlap, expected] of [
    [Overlap.OVERLAP_SKIP, ['22:15 COMPLETE', '23:15 SKIPPED', '00:15 UNDER_WAY']],
    [Overlap.OVERLAP_WAIT, ['22:15 COMPLETE', '23:15 UNDER_WAY']],
    [Overlap.OVERLAP_REPLACE, ['22:15 REPLACED', '23:15 REPLACED', '00:15 UNDER_WAY']],
  ] as const) {
    const { c, id, runs } = await scheduled(90 * MINUTE, { overlap })
    await c.clock.advance(2 * HOUR + 5 * MINUTE)
    t.deepEqual(runs(), expected)
    t.is(c.running(id).length, 1)
    await c.stop()
  }
})

test('due times follow the time zone through its changes, and the last of many is found', (t) => {
  const daily = Schedule.create({ cron: '30 2 * * *', timeZone: 'Europe/Berlin' })
  const after = (text: string): string => iso(nextDue(daily, Date.parse(text)))
  t.is(after('2026-03-28T12:00:00Z'), '2026-03-29T01:00', 'that half hour is not there: at its end')
  t.is(after('2026-10-24T12:00:00Z'), '2026-10-25T00:30')
  t.is(after('2026-10-25T00:30:00Z'), '2026-10-26T01:30', 'and not twice')
  const minutely = Schedule.create({ cron: '* * * * *' })
  const [from, now] = ['2025-01-01T00:00:00Z', '2026-01-01T00:00:30Z'].map((x) => Date.parse(x)) as [number, number]
  t.is(iso(lastDue(minutely, from, now)), '2026-01-01T00:00')
  const yearly = Schedule.create({ cron: '@yearly' })
  t.is(iso(lastDue(yearly, Date.parse('2020-01-01T00:00:00Z'), now - HOUR)), '2025-01-01T00:00')
})

test('when the clocks change, each time of a list or range is due once', (t) => {
  const dueIn = (cron: string, night: string): string[] => {
    const schedule = Schedule.create({ cron, timeZone: 'Europe/Berlin' })
    const [from, due] = [Date.parse(night), [] as string[]]
    for (let at = nextDue(schedule, from)!; at < from + 5 * HOUR; at = nextDue(schedule, at)!)
      due.push(iso(at).slice(11))
    return due
  }
  const [march, october] = ['2027-03-27T22:00Z', '2027-10-30T22:00Z']
  for (const cron of ['30 2 * * *', '30 2,14 * * *']) {
    t.deepEqual(dueIn(cron, march), ['01:00'], cron)
    t.deepEqual(dueIn(cron, october), ['00:30'], cron)
  }
  t.deepEqual(dueIn('30 1-3 * * *', october), ['23:30', '00:30', '02:30'])
  t.deepEqual(dueIn('30 * * * *', october), ['22:30', '23:30', '00:30', '01:30', '02:30'])
})
