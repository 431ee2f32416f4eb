// The replacements of a project's tasks start in the order of `depends_on`.
import test, { type ExecutionContext } from 'ava'
import {
  Placement,
  ProjectManifest,
  ProjectRecord,
  RestartCondition,
  RestartPolicy,
  TaskEndReason,
  TaskState,
} from '#proto'
import { isTerminal, isWanted } from '../../../src/manager/objects/index.js'
import { DEPENDENCY_WAIT_MS } from '../../../src/manager/project-policy/index.js'
import { RUNS, startCluster, type TestCluster } from '../support/cluster.js'
import { annotations } from '../support/service-spec.js'

const HOUR_MS = 3_600_000
const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_ON_FAILURE, maxAttempts: 2 })

/** Runs a project in which each service depends on the one before it. A name's image is that name. */
async function project(t: ExecutionContext, nodeByName: Record<string, string>, globalName = '') {
  const c = await startCluster(2)
  t.teardown(() => c.stop())
  const names = Object.keys(nodeByName)
  const services = names.map((name, i) => ({
    name,
    service: `shop_${name}`,
    profiles: [],
    mayStartFirst: false,
    dependsOn: i > 0 ? [{ service: `shop_${names[i - 1]}`, condition: 'service_healthy', isOptional: false }] : [],
  }))
  await c.store.update((tx) =>
    tx.create('projectRecord', ProjectRecord.create({ id: 'shop', manifest: ProjectManifest.create({ services }) })),
  )
  const ids = new Map<string, string>()
  for (const name of names) {
    const task = { restart, placement: Placement.create({ constraints: [`node.id==${nodeByName[name]}`] }) }
    const spec = { annotations: annotations(`shop_${name}`) }
    const mode = name === globalName ? { mode: { global: {} } } : { replicas: 1 }
    ids.set(name, await c.createService(`shop_${name}`, { image: name, ...mode, task, spec }))
  }
  await c.clock.advance(10_000)
  /** Returns the services that run after so many more ms. */
  const runningAfter = async (ms: number): Promise<string> => {
    await c.clock.advance(ms)
    return names.filter((name) => c.running(ids.get(name)!).length > 0).join(' ')
  }
  return { c, runningAfter, tasksOf: (name: string) => c.tasks(ids.get(name)!) }
}

/** The node reports the ends of its tasks one by one, the dependents first. */
async function reboot(c: TestCluster, nodeId: string): Promise<void> {
  for (const { id } of c.store.view().tasksOfNode(nodeId).toReversed()) {
    await c.store.update((tx) => {
      const task = tx.get('task', id)!
      const end = { state: TaskState.TASK_FAILED, endReason: TaskEndReason.END_HOST_DOWN, isInterrupted: true }
      if (!isTerminal(task)) tx.update('task', { ...task, status: { ...task.status!, ...end, appliedAt: tx.now } })
    })
    await c.clock.advance(200)
  }
}

test('after a reboot, a chain of services starts in order, also if it takes longer than one wait', async (t) => {
  const { c, runningAfter } = await project(t, { db: 'n1', api: 'n1', web: 'n1' })
  for (const name of ['db', 'api']) c.behaviours.set(name, { ...RUNS, startMs: 100_000 })
  await reboot(c, 'n1')
  t.is(await runningAfter(95_000), '')
  await c.changeLeader()
  t.is(await runningAfter(100_000), 'db')
  t.is(await runningAfter(10_000), 'db api web')
})

for (const mode of ['replicated', 'global'])
  test(`when a node returns that was down for long, a ${mode} service starts after its dependency`, async (t) => {
    const { c, runningAfter } = await project(t, { db: 'n1', web: 'n1' }, mode === 'global' ? 'web' : '')
    c.behaviours.set('db', { ...RUNS, startMs: 30_000 })
    await c.lose('n1')
    await c.clock.advance(HOUR_MS)
    await c.comeBack('n1')
    t.is(await runningAfter(25_000), '')
    t.is(await runningAfter(10_000), 'db web')
  })

test('a dependency that never becomes healthy delays a service only for a while', async (t) => {
  const { c, runningAfter } = await project(t, { db: 'n1', web: 'n1' })
  c.behaviours.set('db', { ...RUNS, startMs: HOUR_MS })
  await reboot(c, 'n1')
  t.is(await runningAfter(DEPENDENCY_WAIT_MS - 5000), '')
  t.is(await runningAfter(10_000), 'web')
})

test('a dependency that fails, or that has no node, is not waited for', async (t) => {
  const failing = await project(t, { db: 'n1', web: 'n1' })
  failing.c.behaviours.set('db', { ...RUNS, startMs: 5000, failsIn: TaskState.TASK_STARTING })
  await reboot(failing.c, 'n1')
  t.is(await failing.runningAfter(7000), 'web')

  const pending = await project(t, { db: 'n1', web: 'n2' })
  await pending.c.lose('n1')
  await reboot(pending.c, 'n2')
  t.is(await pending.runningAfter(3000), 'web')
})

test('exits use no restart attempts while a dependency is down, and do afterwards', async (t) => {
  const { c, runningAfter, tasksOf } = await project(t, { db: 'n1', web: 'n2' })
  await c.lose('n1')
  c.behaviours.set('web', { ...RUNS, runMs: 1000, end: TaskState.TASK_FAILED })
  await c.report(tasksOf('web')[0]!.id, TaskState.TASK_FAILED)
  await c.clock.advance(60_000)
  t.deepEqual(tasksOf('web').find(isWanted)?.restartHistory, { records: [] })
  await c.comeBack('n1')
  t.is(await runningAfter(60_000), 'db')
  t.false(tasksOf('web').some(isWanted))
})
