import test from 'ava'
import {
  NodeState,
  OperateRequest,
  Placement,
  RestartCondition,
  RestartPolicy,
  ServiceAction,
  ServiceMode,
  TaskState,
} from '#proto'
import { nullLogger, runAtOnce, SLICE_STEPS } from '../../../src/common/index.js'
import { ServiceControl } from '../../../src/manager/control/services.js'
import { explainService } from '../../../src/manager/explain/explain.js'
import { ADMISSIONS } from '../../../src/manager/features.js'
import { BATCH_TASKS, isWanted, NODE_TASKS_MAX, stateOf, WorkLoop } from '../../../src/manager/objects/index.js'
import { THROTTLE_MS_PER_TASK } from '../../../src/manager/orchestrator/background-plans.js'
import { newUpdateProgress, planService } from '../../../src/manager/orchestrator/index.js'
import { NEW_SLOTS_PER_PLAN } from '../../../src/manager/orchestrator/service-draft.js'
import { createStore, type ReadView } from '../../../src/manager/store/index.js'
import { startCluster, type TestCluster } from '../support/cluster.js'
import { startMonitor } from '../support/monitor.js'

const REPLICAS = 3000
const placement = Placement.create({ constraints: ['node.labels.large==1'] })

async function withPending(replicas = REPLICAS): Promise<{ c: TestCluster; large: string }> {
  const c = await startCluster(2)
  const large = await c.createService('large', { replicas, task: { placement } })
  await c.clock.advance(1000)
  return { c, large }
}

/** Counts the changes of tasks from now on. */
function countWrites(c: TestCluster): { count: number } {
  const writes = { count: 0 }
  c.checks.push(({ events }) => {
    writes.count += events.filter((e) => e.kind === 'task').length
  })
  return writes
}

/** Counts how often all tasks of the service are read from now on. */
function countPlans(c: TestCluster, serviceId: string): { count: number } {
  const plans = { count: 0 }
  const view = c.store.view.bind(c.store)
  c.store.view = () =>
    new Proxy(view(), {
      get(target, name: keyof ReadView) {
        return (...args: unknown[]) => {
          if (name === 'iterateTasksOfService' && args[0] === serviceId) plans.count++
          return Reflect.apply(target[name], target, args)
        }
      },
    })
  return plans
}

test('a large service is created and removed in batches, with timers in between', async (t) => {
  const c = await startCluster(2)
  const writes = countWrites(c)
  let most = 0
  const after = c.clock.after.bind(c.clock)
  c.clock.after = (ms, fn) =>
    after(ms, () => {
      most = Math.max(most, writes.count)
      writes.count = 0
      fn()
    })
  const large = await c.createService('large', { replicas: REPLICAS, task: { placement } })
  await c.clock.advance(1000)
  t.is(new Set(c.tasks(large).map((task) => task.slot)).size, REPLICAS)
  t.is(c.tasks(large).filter((task) => task.status?.err.startsWith('no suitable node')).length, REPLICAS)
  // The test's log commits without I/O, so the scheduler's batches follow each other.
  most = 0
  writes.count = 0
  await c.removeService(large)
  await c.clock.advance(1000)
  t.is(most, BATCH_TASKS)
  t.is(c.store.view().get('service', large), null)
  t.is(c.store.view().list('task').length, 0)
  await c.stop()
})

test('a small service is created, given addresses and placed while a large one is still being created', async (t) => {
  const c = await startCluster(2)
  const networks = [await c.addNetwork('net')]
  const other = [await c.addNetwork('other')]
  // Each batch takes time, as it does with a real log.
  const after = c.clock.after.bind(c.clock)
  c.clock.after = (ms, fn) => after(Math.max(ms, 20), fn)
  const large = await c.createService('large', { replicas: 20 * BATCH_TASKS, networks, task: { placement } })
  let small: Promise<string> | null = null
  let largeAtAssignment = 0
  c.checks.push(({ events }) => {
    if (c.tasks(large).length >= BATCH_TASKS)
      small ??= Promise.resolve().then(() => c.createService('small', { networks: other }))
    if (largeAtAssignment === 0 && events.some((e) => e.kind === 'task' && e.object.nodeId !== ''))
      largeAtAssignment = c.tasks(large).length
  })
  await c.clock.advance(1000)
  t.is(c.running(await small!).length, 1)
  t.is(c.tasks(large).length, 20 * BATCH_TASKS)
  t.true(largeAtAssignment > 0 && largeAtAssignment <= 5 * BATCH_TASKS, `${largeAtAssignment}`)
  await c.stop()
})

test('a service that is removed during its creation gets no further tasks', async (t) => {
  const c = await startCluster(2)
  const large = await c.createService('large', { replicas: 100_000, task: { placement } })
  let most = 0
  let removal: Promise<void> | null = null
  c.checks.push(() => {
    most = Math.max(most, c.tasks(large).length)
    if (most >= BATCH_TASKS) removal ??= Promise.resolve().then(() => c.removeService(large))
  })
  await c.clock.advance(1000)
  await removal
  t.true(most >= BATCH_TASKS && most <= 2 * BATCH_TASKS, `${most}`)
  t.is(c.store.view().get('service', large), null)
  await c.stop()
})

test('a new node costs one batch of writes for pending tasks, and all of them are placed once they fit', async (t) => {
  const { c, large } = await withPending()
  c.imitatesNodes = false
  const monitor = startMonitor(c)
  const writes = countWrites(c)
  await c.addNode('n3')
  await c.clock.advance(1000)
  t.is(writes.count, BATCH_TASKS)
  t.regex(monitor.current().problems[0]!.cause, /^0 of 3000 tasks run: no suitable node \(.* on 3 nodes\)/)
  t.deepEqual([...monitor.current().services[0]!.tasksByState], [[TaskState.TASK_PENDING, REPLICAS]])
  const placed = (): number => c.tasks(large).filter((task) => task.nodeId !== '').length
  await c.setNode('n1', { labels: { large: '1' } })
  await c.clock.advance(1000)
  t.is(placed(), NODE_TASKS_MAX)
  t.regex(
    c.tasks(large).find((task) => task.nodeId === '')!.status!.err,
    /limit of 2000 tasks per node reached on 1 node/,
  )
  const explained = explainService(c.store.view(), c.service(large), null, c.clock.now())
  t.is(explained.tasks.length, 1000)
  t.true(explained.remarks.some((remark) => remark.startsWith('1000 of 3000 slots are shown')))
  await c.setNode('n2', { labels: { large: '1' } })
  await c.clock.advance(1000)
  t.is(placed(), REPLICAS)
  await c.stop()
})

test('changes of single tasks replan a large service no more often than the throttle allows', async (t) => {
  const { c, large } = await withPending()
  const plans = countPlans(c, large)
  const durationMs = 5 * REPLICAS * THROTTLE_MS_PER_TASK
  for (const { id } of c.tasks(large).slice(0, durationMs)) {
    await c.store.update((tx) => tx.remove('task', id))
    await c.clock.advance(1)
  }
  t.true(plans.count >= 2 && plans.count <= 7, `${plans.count} plans`)
  await c.clock.advance(1000)
  t.is(c.tasks(large).length, REPLICAS)
  await c.stop()
})

test('each step of a plan reads one task at most, and a plan fills a limited number of slots', async (t) => {
  const { c, large } = await withPending()
  await c.stop()
  await c.updateService(large, (spec) => ({ ...spec, task: { ...spec.task!, forceUpdate: 1 } }))
  // Earlier versions accepted any number.
  const spec = { ...c.service(large).spec!, mode: ServiceMode.create({ replicated: { replicas: 2 ** 40 } }) }
  await c.store.update((tx) => tx.update('service', { ...c.service(large), spec }))
  const view = c.store.view()
  const read = new Set<string>()
  const watched = view.tasksOfService(large).map(
    (task) =>
      new Proxy(
        { ...task },
        {
          get(target, name) {
            read.add(task.id)
            return Reflect.get(target, name)
          },
        },
      ),
  )
  const steps = planService({
    service: c.service(large),
    cluster: view.cluster(),
    view: {
      cluster: () => view.cluster(),
      get: (kind, id) => view.get(kind, id),
      list: (kind) => view.list(kind),
      byName: (kind, name) => view.byName(kind, name),
      countTasksOfService: () => 0,
      tasksOfService: () => watched,
      tasksOfNode: () => [],
      servicesUsingVolumes: () => [],
      iterateRemovedServicesOfStack: (stack) => view.iterateRemovedServicesOfStack(stack),
      tasksUsingVolumes: () => [],
      volumesInGroup: () => [],
      iterateTasksOfService: () => watched,
    },
    now: c.store.now(),
    newId: () => c.id('task'),
    memory: newUpdateProgress(),
  })
  let most = 0
  for (;;) {
    const step = steps.next()
    most = Math.max(most, read.size)
    read.clear()
    if (!step.done) continue
    t.is(step.value.slots.size, REPLICAS + NEW_SLOTS_PER_PLAN)
    t.true(runAtOnce(step.value.units()).length > NEW_SLOTS_PER_PLAN)
    break
  }
  // A step may finish one slot and begin the next.
  t.true(most >= 1 && most <= 2, `${most} tasks in one step`)
})

test('a new leader reads the store in slices, and sees the commits of that time afterwards', async (t) => {
  const c = await startCluster(0)
  const seen: string[] = []
  const loop: WorkLoop = new WorkLoop(async () => void seen.push('pass'), { clock: c.clock, logger: nullLogger })
  loop.follow(
    c.store,
    function* () {
      loop.kick()
      for (let i = 0; i < SLICE_STEPS; i++) yield
      seen.push('read')
    },
    ({ events }) => void seen.push(events[0]!.kind),
  )
  await c.stop()
  await c.addNode('n1')
  await c.clock.settle()
  t.deepEqual(seen, [])
  await c.clock.advance(0)
  t.deepEqual(seen, ['read', 'node', 'pass'])
  await loop.stop()
})

test('a new leader finishes a large service without doubling a slot', async (t) => {
  const c = await startCluster(2)
  const large = await c.createService('large', { replicas: REPLICAS, task: { placement } })
  let change: Promise<void> | null = null
  c.checks.push(() => {
    if (c.tasks(large).length >= 2 * BATCH_TASKS) change ??= Promise.resolve().then(() => c.changeLeader())
  })
  await c.clock.advance(1000)
  await change
  await c.clock.advance(1000)
  t.is(c.tasks(large).length, REPLICAS)
  t.is(new Set(c.tasks(large).map((task) => task.slot)).size, REPLICAS)
  await c.stop()
})

test('a large service that was stopped starts again, although its policy restarts nothing', async (t) => {
  const c = await startCluster(2)
  const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_NONE })
  const replicas = 2 * BATCH_TASKS + 1
  const serviceId = await c.createService('large', { replicas, task: { placement, restart } })
  await c.clock.advance(1000)
  await c.operate(serviceId, ServiceAction.SERVICE_STOP)
  await c.clock.advance(1000)
  t.is(c.tasks(serviceId).filter(isWanted).length, 0)
  const request = OperateRequest.create({ serviceId, action: ServiceAction.SERVICE_START })
  await Promise.all([new ServiceControl(c.store, c.clock, ADMISSIONS).operate(request), c.clock.advance(1000)])
  t.is(c.tasks(serviceId).filter((x) => isWanted(x) && stateOf(x) === TaskState.TASK_PENDING).length, replicas)
  await c.operate(serviceId, ServiceAction.SERVICE_STOP, '7')
  await c.clock.advance(1000)
  t.is(c.tasks(serviceId).filter(isWanted).length, replicas - 1)
  await c.stop()
})

test('tasks that are restored from a snapshot share the specification of their service', async (t) => {
  const { c, large } = await withPending(3)
  const restored = createStore({ clock: c.clock })
  await restored.restore(
    c.store.version,
    (async function* () {
      yield* c.store.snapshot()
    })(),
  )
  const view = restored.view()
  t.deepEqual(view.tasksOfService(large), c.tasks(large))
  for (const task of view.tasksOfService(large)) t.is(task.spec, view.get('service', large)!.spec!.task)
  t.is(view.requestedTasks(), 3)
  await c.stop()
})

test('a node that is Unknown for a moment causes no plan, and one that is Down does', async (t) => {
  const c = await startCluster(2)
  const web = await c.createService('web', { replicas: 4 })
  await c.clock.advance(6000)
  const plans = countPlans(c, web)
  for (const state of [NodeState.NODE_UNKNOWN, NodeState.NODE_READY]) await c.setNode('n1', { state })
  await c.clock.advance(1000)
  t.is(plans.count, 0)
  await c.setNode('n1', { state: NodeState.NODE_DOWN })
  await c.clock.advance(1000)
  t.true(plans.count > 0)
  await c.stop()
})
