import test from 'ava'
import { until } from '../integration/support.js'
import { Cluster, WAIT_S } from './cluster.js'
import { columnEntries, headerEntries } from './columns.js'
import { DECLARED_KINDS } from './declared.js'
import { describeMissing, kindOf, missingEntries, recordedEntries } from './interface-list.js'
import { createObjects, OBJECT_KINDS } from './objects.js'
import { fieldEntries, metricEntries, observedEntries } from './observed.js'

test('every route, response field, metric and table of the previous release still exists', async (t) => {
  t.timeout(600_000)
  const cluster = await Cluster.up({ name: 'icompat', subnet: '10.97.61', checkout: '.', managers: 1, workers: 0 })
  t.teardown(() => cluster.down())
  t.is((await createObjects(cluster)).length, OBJECT_KINDS.length)
  let missing = recordedEntries().filter((e) => !DECLARED_KINDS.includes(kindOf(e)))
  // Some fields appear only after a node's next periodic report.
  await until('all recorded entries are seen', WAIT_S / 2, async () => {
    missing = missingEntries(missing, await observedEntries(cluster))
    if (missing.some((e) => kindOf(e) === 'columns')) missing = missingEntries(missing, await columnEntries(cluster))
    if (missing.length > 0) throw new Error(describeMissing(missing))
    return true
  })
})

test('a lost field, system label, metric or metric label is noticed, and a changed name of an object is not', (t) => {
  const entries = (network: object, labels: object, metrics: string): string[] => [
    ...fieldEntries('GET /containers/json', [{ Labels: labels, NetworkSettings: { Networks: network } }]),
    ...metricEntries(metrics),
  ]
  const before = entries(
    { front: { IPAddress: '', Gateway: '' } },
    { 'com.docker.swarm.task': '', team: 'web' },
    '# TYPE shoal_a gauge\nshoal_a{node="x=\\"y\\"",state="up"} 1\nshoal_b 2\n',
  )
  const after = entries({ back: { Gateway: null } }, {}, 'shoal_a{node="m2"} 0\n')
  t.deepEqual(missingEntries(before, after), [
    'fields GET /containers/json .Labels: com.docker.swarm.task',
    'fields GET /containers/json .NetworkSettings.Networks.*: IPAddress',
    'metrics shoal_a: state',
    'metrics: shoal_b',
  ])
})

test('a lost or moved column is noticed, and an added one or a changed width is not', (t) => {
  const before = headerEntries('ps', 'TASK ID   NAME\nx1        web\n')
  const missingFrom = (output: string) => missingEntries(before, headerEntries('ps', output))
  t.deepEqual(missingFrom('TASK ID      NAME\n'), [])
  t.deepEqual(missingFrom('NAME   TASK ID\n'), ['columns shoal ps: TASK_ID,NAME'])
  t.deepEqual(missingFrom('TASK ID   NODE   NAME\n'), [])
  t.deepEqual(missingFrom('TASK ID   NODE\n'), before)
})
