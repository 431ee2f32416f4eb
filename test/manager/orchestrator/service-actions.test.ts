// What operators do to services, tasks and nodes by hand, and what the clients of the services notice of it.
import test from 'ava'
import {
  NodeAvailability,
  PortProtocol,
  PublishMode,
  RestartCondition,
  RestartPolicy,
  ServiceAction,
  type Task,
  TaskState,
  UpdateConfig,
  UpdateOrder,
} from '#proto'
import { isWanted, stateOf } from '../../../src/manager/objects/index.js'
import { HANDOVER_MS } from '../../../src/worker/options.js'
import { RUNS, startCluster, type TestCluster } from '../support/cluster.js'

const BEHAVIOURS = {
  v2: RUNS,
  bad: { ...RUNS, failsIn: TaskState.TASK_STARTING },
  once: { ...RUNS, runMs: 100, end: TaskState.TASK_COMPLETE },
}
const cluster = (nodes: number): Promise<TestCluster> => startCluster(nodes, { behaviours: BEHAVIOURS })

const { SERVICE_RESTART, SERVICE_START, SERVICE_STOP } = ServiceAction
const slots = (c: TestCluster, id: string): number[] =>
  c
    .running(id)
    .map((x) => x.slot)
    .sort()

/** Nodes hear of a change of the endpoints this much later, in ms. */
const LAG_MS = 100

/** One request a millisecond to the endpoints that nodes know. One is lost where there is none, or its container has been told to stop. */
class Requests {
  lost = 0
  sent = 0
  #known: readonly string[] = []
  readonly #serving = new Set<string>()

  constructor(c: TestCluster, serviceId: string) {
    c.checks.push(() => {
      const tasks = c.tasks(serviceId)
      for (const t of tasks) this.#follow(c, t)
      const ready = tasks.filter((t) => stateOf(t) === TaskState.TASK_RUNNING && isWanted(t)).map((t) => t.id)
      c.clock.after(LAG_MS, () => {
        this.#known = ready
      })
    })
    const send = (): void => {
      const to = this.#known[this.sent++ % Math.max(1, this.#known.length)]
      if (to === undefined || !this.#serving.has(to)) this.lost++
      c.clock.after(1, send)
    }
    c.clock.after(LAG_MS * 2, send)
  }

  #follow(c: TestCluster, task: Task): void {
    if (isWanted(task)) {
      if (stateOf(task) === TaskState.TASK_RUNNING) this.#serving.add(task.id)
    } else if (this.#serving.has(task.id)) {
      const waitMs = task.replace === UpdateOrder.START_FIRST ? HANDOVER_MS : 0
      c.clock.after(waitMs, () => this.#serving.delete(task.id))
    }
  }
}

const drain = (c: TestCluster, nodeId: string, drainOrder?: UpdateOrder): Promise<void> =>
  c.setNode(nodeId, { availability: NodeAvailability.DRAIN, ...(drainOrder === undefined ? {} : { drainOrder }) })

test('a node that is drained start-first loses no request, not even of a service of one task', async (t) => {
  for (const [order, loses] of [
    [UpdateOrder.START_FIRST, false],
    [undefined, true],
  ] as const) {
    const c = await cluster(3)
    const web = await c.createService('web')
    const requests = new Requests(c, web)
    // The task's creation is not what is looked at.
    await c.updateService(web, (s) => ({ ...s, annotations: { name: 'web', labels: { a: 'b' } } }))
    await c.clock.advance(1_000)
    requests.lost = 0
    const [first] = c.running(web)
    await drain(c, first!.nodeId, order)
    await c.clock.advance(8_000)
    t.is(requests.lost > 0, loses, `${requests.lost} of ${requests.sent} requests lost`)
    t.true(requests.sent > 5_000)
    t.is(c.running(web).length, 1)
    t.not(c.running(web)[0]!.nodeId, first!.nodeId)
    t.is(c.tasks(web).length, 2, 'one new task')
    await c.stop()
  }
})

test('an update start-first loses no request', async (t) => {
  const c = await cluster(2)
  const web = await c.createService('web', { replicas: 2 })
  const requests = new Requests(c, web)
  await c.clock.advance(1_000)
  requests.lost = 0
  await c.updateService(web, (s) => ({
    ...s,
    update: UpdateConfig.create({ parallelism: 1, order: UpdateOrder.START_FIRST }),
    task: { ...s.task!, container: { ...s.task!.container!, image: 'v2' } },
  }))
  await c.clock.advance(12_000)
  t.deepEqual(new Set(c.running(web).map((x) => x.spec!.container!.image)), new Set(['v2']))
  t.is(requests.lost, 0)
  await c.stop()
})

test('a task that has no other place stays on a node that is drained start-first, through changes of the leader', async (t) => {
  const c = await cluster(2)
  await c.setNode('n1', { labels: { disk: 'ssd' } })
  const placement = { constraints: ['node.labels.disk==ssd'], preferences: [], maxReplicas: 0, platforms: [] }
  const db = await c.createService('db', { task: { placement } })
  await c.clock.advance(1_000)
  const [first] = c.running(db)
  await drain(c, 'n1', UpdateOrder.START_FIRST)
  await c.clock.advance(60_000)
  await c.changeLeader()
  await c.clock.advance(60_000)
  t.is(c.running(db)[0]!.id, first!.id)
  const waits = c.tasks(db).filter((x) => stateOf(x) === TaskState.TASK_PENDING)
  t.is(waits.length, 1)
  t.regex(waits[0]!.status!.err, /^no suitable node \(.*\): node\.labels\.disk==ssd$/)
  await c.setNode('n2', { labels: { disk: 'ssd' } })
  await c.clock.advance(8_000)
  t.deepEqual(c.spread(db), { n2: 1 })
  await c.stop()
})

test('a drain that is called off keeps the task that runs', async (t) => {
  const c = await cluster(1)
  const web = await c.createService('web')
  await c.clock.advance(1_000)
  const [first] = c.running(web)
  await drain(c, 'n1', UpdateOrder.START_FIRST)
  await c.clock.advance(1_000)
  await c.setNode('n1', { availability: NodeAvailability.ACTIVE })
  await c.clock.advance(10_000)
  t.deepEqual(
    c.running(web).map((x) => x.id),
    [first!.id],
  )
  t.is(c.tasks(web).filter((x) => isWanted(x)).length, 1)
  await c.stop()
})

test('a service is stopped and started with its replicas, a single task too, whoever leads', async (t) => {
  const c = await cluster(3)
  const web = await c.createService('web', { replicas: 3 })
  await c.clock.advance(1_000)
  await c.operate(web, SERVICE_STOP, '2')
  await c.clock.advance(20_000)
  t.deepEqual(slots(c, web), [1, 3])
  await c.changeLeader()
  await c.updateService(web, (s) => ({ ...s, mode: { ...s.mode!, replicated: { replicas: 4 } } }))
  await c.updateService(web, (s) => ({ ...s, task: { ...s.task!, forceUpdate: 1 } }))
  await c.clock.advance(60_000)
  t.deepEqual(slots(c, web), [1, 3, 4], 'neither scaling nor an update starts it')
  await c.operate(web, SERVICE_STOP)
  await c.clock.advance(20_000)
  t.deepEqual(slots(c, web), [])
  t.is(c.service(web).spec!.mode!.replicated!.replicas, 4)
  const error = await t.throwsAsync(c.operate(web, SERVICE_START, '1'))
  t.is(error?.message, 'service web is stopped as a whole; start it with: shoal service start web')
  await c.operate(web, SERVICE_START)
  await c.clock.advance(1_000)
  t.deepEqual(slots(c, web), [1, 2, 3, 4])
  const missing = await t.throwsAsync(c.operate(web, SERVICE_STOP, '9'))
  t.is(missing?.message, 'service web has no task 9; it has 1, 2, 3, 4')
  await c.stop()
})

test('a start brings back what its restart policy had given up', async (t) => {
  const c = await cluster(1)
  const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_NONE })
  const once = await c.createService('once', { image: 'once', task: { restart } })
  await c.clock.advance(30_000)
  t.is(c.tasks(once).length, 1)
  await c.operate(once, SERVICE_START)
  await c.clock.advance(30_000)
  t.is(c.tasks(once).length, 2, 'once more, and no oftener')
  await c.operate(once, SERVICE_RESTART, '1')
  await c.clock.advance(30_000)
  t.is(c.tasks(once).length, 3)
  await c.stop()
})

test('a restart replaces one task in its slot, or all by the order of updates', async (t) => {
  const c = await cluster(3)
  const update = UpdateConfig.create({ parallelism: 1, order: UpdateOrder.START_FIRST })
  const web = await c.createService('web', { replicas: 3, spec: { update } })
  await c.clock.advance(1_000)
  const ids = (): Map<number, string> => new Map(c.running(web).map((x) => [x.slot, x.id]))
  const before = ids()
  let least = 3
  c.checks.push(() => {
    least = Math.min(least, c.running(web).length)
  })
  await c.operate(web, SERVICE_RESTART, '2')
  await c.clock.advance(5_000)
  const after = ids()
  t.deepEqual(
    [1, 2, 3].map((n) => after.get(n) === before.get(n)),
    [true, false, true],
  )
  await c.operate(web, SERVICE_RESTART)
  await c.clock.advance(20_000)
  t.true([1, 2, 3].every((n) => ids().has(n) && ids().get(n) !== after.get(n)))
  t.is(least, 3)
  await c.stop()
})

test('a task with a port of its host is stopped before the next one starts', async (t) => {
  const c = await cluster(1)
  const ports = [
    {
      name: '',
      protocol: PortProtocol.TCP,
      targetPort: 80,
      publishedPort: 80,
      publishMode: PublishMode.HOST,
      hostIp: '',
    },
  ]
  const update = UpdateConfig.create({ order: UpdateOrder.START_FIRST })
  const web = await c.createService('web', { endpoint: { ports }, spec: { update } })
  await c.clock.advance(1_000)
  const [first] = c.running(web)
  await c.operate(web, SERVICE_RESTART, '1')
  await c.clock.advance(5_000)
  t.is(c.running(web).length, 1)
  t.not(c.running(web)[0]!.id, first!.id)
  await c.stop()
})

test('global services are stopped and started on single nodes, by their names', async (t) => {
  const c = await cluster(3)
  const agent = await c.createService('agent', { mode: { global: {} } })
  await c.clock.advance(1_000)
  await c.operate(agent, SERVICE_STOP, 'n2')
  await c.clock.advance(20_000)
  t.deepEqual(c.spread(agent), { n1: 1, n3: 1 })
  await c.operate(agent, SERVICE_START, 'n2')
  await c.clock.advance(1_000)
  t.deepEqual(c.spread(agent), { n1: 1, n2: 1, n3: 1 })
  await c.stop()
})
