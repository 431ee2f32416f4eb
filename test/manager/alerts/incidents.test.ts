import test, { type ExecutionContext } from 'ava'
import {
  type Alert,
  AlertFormat,
  AlertSilenceRequest,
  NodeState,
  Placement,
  RestartCondition,
  RestartPolicy,
  TaskState,
} from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { newSilence, withoutSilence, withSilence } from '../../../src/manager/alerts/silences.js'
import { alertState, changeState } from '../../../src/manager/alerts/state.js'
import { incidentsOf, nodeFailure, type Problem } from '../../../src/manager/problems/index.js'
import { RUNS } from '../support/cluster.js'
import { Alerting } from './alerting.js'

const MINUTE = 60_000
const BACKUP_FAILED: Problem = {
  kind: 'backup_failed',
  subject: { type: 'volume', name: 'data' },
  cause: 'was not backed up',
  remedy: 'retry',
  causedBy: nodeFailure('n2'),
}
const inStack = (name: string) => ({ annotations: { name, labels: { [STACK_LABEL]: 'shop' } } })
const on = (node: string) => ({ placement: Placement.create({ constraints: [`node.id==${node}`] }) })

/** `web` has a task on each node. Each of `pinned` runs only on n2. */
async function start(t: ExecutionContext, ...pinned: string[]) {
  const a = await Alerting.start(t, 'json')
  await a.add('pager', { isCriticalOnly: true })
  await a.add('chat', { format: AlertFormat.ALERT_SLACK })
  await a.add('phone', { format: AlertFormat.ALERT_SLACK, isCriticalOnly: true })
  const web = await a.c.createService('web', {
    image: 'web',
    replicas: 3,
    task: { placement: Placement.create({ maxReplicas: 1 }) },
  })
  for (const name of pinned) await a.c.createService(name, { task: on('n2'), spec: inStack(name) })
  await a.c.clock.advance(20_000)
  return {
    a,
    web,
    wait: (ms: number) => a.c.clock.advance(ms),
    /** The first line of each message after its title. */
    headlines: (name: string) => (a.texts[name] ?? []).map((text) => text.split('\n')[1]!.replace(/ after [^:]*/, '')),
    incidents: () => incidentsOf(a.managers[0]!.monitor.current().problems),
    silence: (request: Partial<AlertSilenceRequest>) =>
      a.c.store.update((tx) => {
        const silence = newSilence(tx, AlertSilenceRequest.create({ durationMs: 5 * MINUTE, ...request }), {
          id: 'abc',
          now: tx.now,
        })
        changeState(tx, (state) => withSilence(state, silence))
      }),
  }
}

test('a lost host is one chat message, also with later effects and a new leader; JSON has each problem', async (t) => {
  const { a, wait, headlines, incidents } = await start(t, 'db')
  await a.c.lose('n2')
  await wait(MINUTE)
  a.problems = [BACKUP_FAILED]
  a.elect(3)
  await wait(5 * MINUTE)
  const summary = 'service db is down because node n2 is down'
  t.deepEqual(
    incidents().map((i) => [i.severity, i.summary, i.problems.length]),
    [['critical', summary, 4]],
  )
  await a.add('late', { format: AlertFormat.ALERT_SLACK })
  await wait(5000)
  a.problems = []
  await a.c.comeBack('n2')
  await wait(MINUTE)
  for (const name of ['chat', 'phone', 'late'])
    t.deepEqual(headlines(name), [summary, 'Resolved: node n2 is down'], name)
  t.regex(
    a.texts.chat![0]!,
    /^\[FIRING:1\] .* \(critical\)\n.*\n.*\n- service db: 0 of 1 .*\n( {4}.*\n)?- service web: 2 of 3/,
  )
  const problems = ['node_down n2', 'tasks_missing db', 'tasks_missing web', 'backup_failed data']
  t.deepEqual(
    a.received.json!.flat(),
    ['firing', 'resolved'].flatMap((status) => problems.map((p) => `${status} ${p}`)),
  )
  t.deepEqual(a.received.pager, [['firing tasks_missing db'], ['resolved tasks_missing db']])
  t.deepEqual(alertState(a.c.store.view()).rootCauses, [])
})

test('an incident with many services fits into one message', async (t) => {
  const { a, wait, headlines } = await start(t, ...Array.from({ length: 40 }, (_, i) => `s${i}`))
  await a.c.lose('n2')
  await wait(MINUTE)
  t.deepEqual(headlines('chat'), ['service s0, service s1, service s2 and 37 more are down because node n2 is down'])
  t.regex(a.texts.chat![0]!, /- and \d+ more: see shoal status$/)
})

test('the message waits until the node is known to be down', async (t) => {
  const { a, wait, headlines } = await start(t, 'db')
  await a.c.setNode('n2', { state: NodeState.NODE_UNKNOWN })
  await wait(50_000)
  await a.c.lose('n2')
  await wait(2 * MINUTE)
  t.deepEqual(headlines('chat'), ['service db is down because node n2 is down'])
})

test('2 of 3 tasks are a warning, and each time that none runs is critical', async (t) => {
  const { a, web, wait, headlines } = await start(t)
  await a.c.lose('n2')
  await wait(MINUTE)
  t.deepEqual([headlines('chat'), headlines('phone')], [['node n2 is down'], []])
  a.c.behaviours.set('web', { ...RUNS, startMs: 50_000 })
  for (let i = 0; i < 2; i++) {
    for (const task of a.c.running(web).filter((x) => x.nodeId !== 'n2'))
      await a.c.report(task.id, TaskState.TASK_FAILED)
    await wait(100_000)
  }
  const [firing, resolved] = ['firing tasks_missing web', 'resolved tasks_missing web']
  t.deepEqual(a.received.pager!.flat(), [firing, resolved, firing, resolved])
  t.regex(
    headlines('phone').join('\n'),
    /^(service web is down because node n2.*\nNo longer critical: service web: 0 of 3.*\n?){2}$/,
  )
  t.regex(
    headlines('chat').join('\n'),
    /^node n2 is down(\nservice web is down.*\nOutage over: service web was down.*){2}$/,
  )
})

test('a service that crashes without its database belongs to the incident, and one of another stack does not', async (t) => {
  const { a, wait, incidents } = await start(t, 'db')
  await a.c.createService('broken', { image: 'crash', task: on('n1'), spec: inStack('broken') })
  await wait(3 * MINUTE)
  await a.c.lose('n2')
  await a.c.createService('api', { image: 'crash', task: on('n1'), spec: inStack('api') })
  await a.c.createService('other', { image: 'crash', task: on('n1') })
  await wait(MINUTE)
  t.deepEqual(
    incidents().map((i) =>
      i.problems
        .map((p) => p.subject.name)
        .sort()
        .join(),
    ),
    ['api,db,n2,web', 'broken', 'other'],
  )
})

test('a service that goes down after its incident was announced is announced too, once', async (t) => {
  const { a, wait, headlines } = await start(t, 'db')
  await a.c.lose('n2')
  await wait(2 * MINUTE)
  await a.c.createService('api', { image: 'crash', task: on('n1'), spec: inStack('api') })
  await wait(5 * MINUTE)
  for (const name of ['chat', 'phone'])
    t.deepEqual(
      headlines(name).map((line) => line.includes('service api')),
      [false, true],
    )
})

test("a failed update during a node's outage is neither part of its incident nor of its silence", async (t) => {
  const { a, wait, headlines, silence } = await start(t, 'db')
  const api = await a.c.createService('api', { task: on('n1'), spec: inStack('api') })
  await silence({ nodes: ['n2'] })
  await a.c.lose('n2')
  await wait(MINUTE)
  await a.c.updateService(api, (spec) => ({
    ...spec,
    task: { ...spec.task!, container: { ...spec.task!.container!, image: 'crash' } },
  }))
  await wait(90_000)
  t.regex(headlines('phone').join(), /^service api/)
})

test('a task that has failed for good before its node was lost is an incident of its own', async (t) => {
  const { a, wait, incidents } = await start(t)
  const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_NONE })
  await a.c.createService('failed', { image: 'crash', task: { ...on('n2'), restart } })
  await a.c.createService('lost', { task: { ...on('n2'), restart } })
  await wait(MINUTE)
  await a.c.lose('n2')
  await wait(MINUTE)
  t.deepEqual(
    incidents()
      .map((i) => i.root.subject.name)
      .sort(),
    ['failed', 'n2'],
  )
})

test('the task that ends a crash loop is a new alert only if it is slow to start', async (t) => {
  const { a, wait } = await start(t)
  const down = { subject: { type: 'service', name: 'api' }, cause: 'down', remedy: '', isCritical: true } as const
  a.problems = [{ ...down, kind: 'crash_loop', shortage: 'restarting' }]
  await wait(MINUTE)
  a.problems = [{ ...down, kind: 'tasks_missing', shortage: 'starting' }]
  await wait(10_000)
  t.deepEqual(a.received.pager, [['firing crash_loop api']])
  await wait(MINUTE)
  t.deepEqual(a.received.pager!.at(-1), ['firing tasks_missing api'])
})

test('a problem that outlasts its cause is announced by itself', async (t) => {
  const { a, wait } = await start(t)
  await a.c.lose('n2')
  await wait(MINUTE)
  a.problems = [BACKUP_FAILED]
  await wait(MINUTE)
  await a.c.comeBack('n2')
  await wait(5 * MINUTE)
  t.is(a.texts.chat!.length, 2)
  t.regex(a.texts.chat![1]!, /\nResolved after .*: node n2 is down\nvolume data was not backed up\n {2}retry$/)
})

test("a node's silence covers its effects and nothing else, until it expires", async (t) => {
  const { a, wait, headlines, silence } = await start(t, 'db')
  await silence({ nodes: ['n2'] })
  await a.c.lose('n2')
  await a.c.createService('other', { task: on('none') })
  a.elect(3)
  await wait(4 * MINUTE)
  t.deepEqual(a.received.json, [['firing tasks_missing other']])
  a.c.clock.offsetMs = -60 * MINUTE
  await wait(70_000)
  t.deepEqual(headlines('chat').slice(1), ['service db is down because node n2 is down'])
  t.deepEqual(alertState(a.c.store.view()).silences, [])
})

test('a silence selects by service, stack and kind, and can be ended', async (t) => {
  const cases: [Partial<AlertSilenceRequest>, string][] = [
    [{}, ''],
    [{ services: ['web'] }, 'n2,db'],
    [{ stacks: ['shop'] }, 'n2,web'],
    [{ kinds: ['tasks_missing'] }, 'n2'],
    [{ kinds: ['crash_loop'], nodes: ['n2'] }, 'n2,db,web'],
  ]
  for (const [request, expected] of cases) {
    const { a, wait, silence } = await start(t, 'db')
    await silence(request)
    await a.c.lose('n2')
    await wait(40_000)
    t.is(
      a.received
        .json!.flat()
        .map((entry) => entry.split(' ')[2])
        .join(),
      expected,
    )
    await a.c.store.update((tx) => changeState(tx, (state) => withoutSilence(state, 'ab')))
    await wait(5000)
    t.is(a.received.json!.flat().length, 3)
  }
})

test('a silence of the cluster covers a lost quorum, and lets an announced alert end', async (t) => {
  const { a, wait, headlines, silence } = await start(t)
  await a.c.lose('n2')
  await wait(MINUTE)
  await silence({})
  await a.c.comeBack('n2')
  await wait(MINUTE)
  a.elect(0)
  await wait(3 * MINUTE)
  t.deepEqual(headlines('chat'), ['node n2 is down', 'Resolved: node n2 is down'])
  await wait(2 * MINUTE)
  t.deepEqual(a.received.pager, [['firing quorum_lost']])
})

test('a silence that would cover nothing or never expire is refused', async (t) => {
  const { silence } = await start(t)
  for (const durationMs of [0, -1000, 31 * 86_400_000])
    await t.throwsAsync(silence({ durationMs }), { message: /from 1s to 30d/ })
  for (const field of ['nodes', 'services', 'stacks', 'kinds']) {
    await t.throwsAsync(silence({ [field]: ['typo'] }), { message: /typo/ })
    await t.throwsAsync(silence({ [field]: [''] }))
  }
})

test('an incident is stored without a receiver, is written only when it changes, and outlasts a restart', async (t) => {
  const a = await Alerting.start(t)
  await a.c.createService('db', { task: on('n2') })
  await a.c.clock.advance(MINUTE)
  await a.c.lose('n2')
  await a.c.clock.advance(MINUTE)
  const shown = () => a.managers[0]!.monitor.current().problems.map((p) => [p.key, p.incidentKey, p.sinceMs])
  const [stored, problems] = [a.c.store.view().list('incident'), shown()]
  t.like(stored, [{ key: 'node_down/node/n2', outages: [{ subjectName: 'db', untilMs: 0 }] }])
  await a.managers[0]!.stop()
  await a.startManager(1)
  await a.c.clock.advance(15 * MINUTE)
  t.deepEqual([a.c.store.view().list('incident'), shown()], [stored, problems])
  await a.c.comeBack('n2')
  await a.c.clock.advance(6 * MINUTE)
  t.deepEqual(a.c.store.view().list('incident'), [])
})

test('alerts are sent while a full disk keeps incidents from being stored', async (t) => {
  const { a, wait, headlines } = await start(t)
  a.c.log.diskPressure = 'high'
  a.problems = [BACKUP_FAILED]
  await wait(MINUTE)
  t.deepEqual([headlines('chat'), a.c.store.view().list('incident')], [['volume data was not backed up'], []])
})

test('the open alerts of Shoal 0.3.0 are neither repeated nor left open', async (t) => {
  const { a, wait, headlines } = await start(t, 'db')
  await a.c.lose('n2')
  a.problems = [BACKUP_FAILED]
  await wait(MINUTE)
  for (const manager of a.managers) await manager.stop()
  await a.c.store.update((tx) => {
    for (const { id } of tx.list('incident')) tx.remove('incident', id)
    const asOld = (alerts: readonly Alert[]) => alerts.map((x) => ({ ...x, needsOperator: null, isDown: false }))
    changeState(tx, (state) => ({ ...state, firing: asOld(state.firing), rootCauses: asOld(state.rootCauses) }))
  })
  a.problems = []
  await a.startManager(1)
  await wait(5 * MINUTE)
  t.deepEqual([a.received.json!.slice(1), headlines('chat').length], [[['resolved backup_failed data']], 1])
  await a.c.comeBack('n2')
  await wait(MINUTE)
  t.deepEqual([alertState(a.c.store.view()).firing, headlines('chat').slice(1)], [[], ['Resolved: node n2 is down']])
  t.regex(a.texts.chat![1]!, /service db was down for 6m/)
})

test('an outage that does not end by itself in ten minutes needs an operator, and later good news say so', async (t) => {
  const { a, wait } = await start(t)
  a.c.behaviours.set('hangs', { ...RUNS, startMs: 60 * MINUTE })
  await a.c.createService('api', { image: 'hangs' })
  await wait(9 * MINUTE)
  a.problems = [BACKUP_FAILED]
  await wait(3 * MINUTE)
  t.deepEqual(
    a.texts.phone!.map((text) => text.includes('action needed')),
    [false, true],
  )
  t.deepEqual(a.received.pager!.flat(), ['firing tasks_missing api', 'firing tasks_missing api'])
  a.problems = []
  await wait(MINUTE)
  t.regex(a.texts.chat!.at(-1)!, /\nResolved .*\nStill down: service api. Action needed: see shoal service explain api/)
})

test('a problem is not resolved while the node that has reported it is down', async (t) => {
  const { a, wait } = await start(t)
  a.problems = [{ kind: 'disk_nearly_full', subject: { type: 'node', name: 'n2', id: 'n2' }, cause: '', remedy: '' }]
  await wait(5 * MINUTE)
  await a.c.lose('n2')
  a.problems = []
  await wait(5 * MINUTE)
  t.notRegex(a.received.json!.join(), /resolved/)
  await a.c.comeBack('n2')
  await wait(MINUTE)
  t.regex(a.received.json!.join(), /resolved disk_nearly_full/)
})

test('a domain that fails without another cause needs an operator', async (t) => {
  const { a, wait } = await start(t)
  a.problems = [{ kind: 'domain_failing', subject: { type: 'domain', name: 'a.test' }, cause: 'fails', remedy: 'look' }]
  await wait(MINUTE)
  t.regex(a.texts.phone!.join(), /action needed/)
})
