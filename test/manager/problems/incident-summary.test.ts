// Which outages count as downtime.
import test from 'ava'
import { Incident, IncidentOutage } from '#proto'
import { millis } from '../../../src/manager/objects/index.js'
import { recordOutages } from '../../../src/manager/problems/incident-summary.js'
import { summaryLines } from '../../../src/manager/problems/index.js'
import { RUNS, startCluster } from '../support/cluster.js'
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
