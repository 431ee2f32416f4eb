// Which outages count as downtime.
import test from 'ava'
import { Incident, IncidentOutage, Placement, TaskState } from '#proto'
import { millis } from '../../../src/manager/objects/index.js'
import { recordOutages } from '../../../src/manager/problems/incident-summary.js'
import { summaryLines } from '../../../src/manager/problems/index.js'
import { summaryOccurrence } from '../../../src/manager/timeline/incident-summaries.js'
import { RUNS, startCluster, type TestCluster } from '../support/cluster.js'
import { startMonitor } from '../support/monitor.js'

test('a slow first start is no downtime, but a slow restart is', async (t) => {
  const c = await startCluster(1, { behaviours: { slow: { ...RUNS, startMs: 45_000 } } })
  const monitor = startMonitor(c)
  const lines = new Set<string>()
  monitor.onEvaluated(({ incidents = [] }) => {
    for (const line of incidents.flatMap(summaryLines)) lines.add(line)
  })
  const id = await c.createService('web', { image: 'slow' })
  await c.clock.advance(120_000)
  t.deepEqual([...lines], [])
  await c.updateService(id, (spec) => ({ ...spec, task: { ...spec.task!, forceUpdate: 1 } }))
  await c.clock.advance(120_000)
  t.regex([...lines].join(), /^service web was down for 4\ds/)
})

test('a service whose task has outlasted the failure of its node was not down', async (t) => {
  const c = await startCluster(1)
  await c.createService('db')
  await c.clock.advance(60_000)
  const now = c.store.now()
  const summary = (ageMs: number): string => {
    const outage = IncidentOutage.create({ subjectType: 'service', subjectName: 'db', fromMs: millis(now) - ageMs })
    const incident = Incident.create({ key: 'node_down/node/n1', outages: [outage] })
    const evaluation = { problems: [], view: c.store.view(), now, powerFailure: null }
    recordOutages(new Map([[incident.key, incident]]), new Map(), evaluation)
    return summaryLines(incident)[0]!
  }
  t.regex(summary(12_000), /^service db was not reachable by the managers for 12s, .*, but kept running$/)
  t.regex(summary(90_000), /^service db was down for 1m30s, .*, then running again on n1$/)
})

const LABELLED = { placement: Placement.create({ constraints: ['node.labels.lesson==1'] }) }

/** Starts a monitor. Returns the last entry that the timeline would get from it. */
function followSummaries(c: TestCluster): () => string {
  let message = ''
  startMonitor(c).onEvaluated(({ incidents = [] }) => {
    for (const incident of incidents) message = summaryOccurrence(incident, millis(c.store.now()))?.message ?? message
  })
  return () => message
}

/** Lets the monitors see a new service before it has a task. */
async function createSlowly(c: TestCluster, options: Parameters<TestCluster['createService']>[1]): Promise<string> {
  await c.stop()
  const id = await c.createService('web', options)
  await c.clock.advance(2000)
  c.start()
  return id
}

test('the incident of a new service names the constraint, and lasts until its task runs', async (t) => {
  const c = await startCluster(1, { behaviours: { slow: { ...RUNS, startMs: 8000 } } })
  const summary = followSummaries(c)
  await createSlowly(c, { image: 'slow', task: LABELLED })
  await c.clock.advance(45_000)
  await c.setNode('n1', { labels: { lesson: '1' } })
  await c.clock.advance(40_000)
  t.regex(summary(), /^0 of 1 tasks run: no suitable node .*constraint.* down for 5\ds, .*, then running again on n1$/)
})

test('of two causes the incident names the longer one, although its text changes', async (t) => {
  const c = await startCluster(3, { behaviours: { absent: { ...RUNS, failsIn: TaskState.TASK_PREPARING } } })
  const summary = followSummaries(c)
  const id = await createSlowly(c, { image: 'absent', task: LABELLED })
  await c.clock.advance(40_000)
  for (const node of ['n1', 'n2', 'n3']) await c.setNode(node, { labels: { lesson: '1' } })
  await c.clock.advance(60_000)
  await c.removeService(id)
  await c.clock.advance(30_000)
  t.regex(summary(), /^0 of 1 tasks run: a task was rejected on n\d: .*, then removed$/)
})

test('a manager that starts late keeps the stored cause, and does not name a stage of the start', async (t) => {
  const c = await startCluster(1, { behaviours: { slow: { ...RUNS, startMs: 8000 } } })
  const first = startMonitor(c)
  await createSlowly(c, { image: 'slow', task: LABELLED })
  await c.clock.advance(45_000)
  const [incident] = first.current().incidents!
  await c.store.update((tx) => tx.create('incident', incident!))
  await c.setNode('n1', { labels: { lesson: '1' } })
  await c.clock.advance(1000)
  const summary = followSummaries(c)
  await c.clock.advance(40_000)
  t.regex(summary(), /^0 of 1 tasks run: no suitable node .*constraint/)
})

test('after a crash loop, the incident names that and not the start of the corrected task', async (t) => {
  const crash = { ...RUNS, failsIn: TaskState.TASK_STARTING }
  const c = await startCluster(1, { behaviours: { crash, slow: { ...RUNS, startMs: 3000 } } })
  const summary = followSummaries(c)
  const id = await createSlowly(c, { image: 'crash' })
  await c.clock.advance(60_000)
  await c.updateService(id, (spec) => ({
    ...spec,
    task: { ...spec.task!, container: { ...spec.task!.container!, image: 'slow' } },
  }))
  await c.clock.advance(90_000)
  t.regex(summary(), /^0 of 1 tasks run: crash loop: .*, then running again on n1$/)
})
