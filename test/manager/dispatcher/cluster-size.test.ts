import test, { type ExecutionContext } from 'ava'
import { Annotations, Endpoint, NodeState, Service, TaskState, TaskStatus, VirtualIP, Volume, VolumeSpec } from '#proto'
import { SLICE_STEPS, systemClock } from '../../../src/common/index.js'
import { AssignmentSet } from '../../../src/manager/dispatcher/assignments.js'
import {
  FLUSH_MS,
  QUEUED_NOTICE_MS,
  REMOVALS_FLUSH_MS,
  RESET_SESSIONS_MAX,
  STARTS_MAX,
  STARTS_PAUSE_MS,
} from '../../../src/manager/dispatcher/options.js'
import { DispatcherSession } from '../../../src/manager/dispatcher/session.js'
import { StartQueue } from '../../../src/manager/dispatcher/start-queue.js'
import { VolumeAssignments } from '../../../src/manager/dispatcher/volume-assignments.js'
import { MemberList } from '../../../src/worker/agent/member-list.js'
import { FakeClock } from '../support/fake-clock.js'
import {
  config,
  DispatcherFixture,
  description,
  type FakeCall,
  network,
  node,
  nodeId,
  registration,
  task,
  times,
} from './fixture.js'

/** Counts the calls of methods until the test ends. */
function countCalls(t: ExecutionContext, methods: readonly [object, string][]): { count: number } {
  const calls = { count: 0 }
  for (const [prototype, name] of methods) {
    const original = Reflect.get(prototype, name) as (...args: unknown[]) => unknown
    Reflect.set(prototype, name, function (this: unknown, ...args: unknown[]) {
      calls.count++
      return original.apply(this, args)
    })
    t.teardown(() => void Reflect.set(prototype, name, original))
  }
  return calls
}

/** Each node has a session and a task with a config. Nodes 0 and 1 also have `size` tasks each, on the network "small". */
async function cluster(size: number): Promise<{ d: DispatcherFixture; calls: FakeCall[] }> {
  const d = await DispatcherFixture.create(size)
  await d.add('network', [network('small'), network('large')])
  await d.add(
    'config',
    times(size, (i) => config(`c${i}`, 100)),
  )
  await d.add(
    'task',
    times(size, (i) => task(`t${i}`, i, { config: `c${i}`, network: 'large' })),
  )
  await d.add(
    'task',
    times(2 * size, (i) => task(`s${i}`, i % 2, { network: 'small' })),
  )
  const calls = times(size, (i) => d.connect(i))
  await d.settle()
  return { d, calls }
}

type Change = (d: DispatcherFixture, calls: readonly FakeCall[]) => unknown

const runs =
  (taskId: string): Change =>
  (_, calls) => {
    const status = TaskStatus.create({ state: TaskState.TASK_RUNNING })
    calls[0]!.send({ statuses: { sequence: 1, updates: [{ taskId, status }] } })
  }

const volume = Volume.create({
  id: 'v',
  home: nodeId(0),
  spec: VolumeSpec.create({ annotations: Annotations.create({ name: 'v' }) }),
})

/** Changes that concern one or two nodes. */
const LOCAL_CHANGES: Record<string, Change> = {
  'a task is assigned': (d) => d.add('task', [task('new', 0, { network: 'small' })]),
  'a task runs': runs('s0'),
  'a task is removed': (d) => d.write([(tx) => tx.remove('task', 's2')]),
  'a config changes': (d) => d.write([(tx) => tx.update('config', { ...tx.get('config', 'c0')! })]),
  'a volume gets a home': (d) => d.add('volume', [volume]),
  'a volume is removed': (d) => d.write([(tx) => tx.remove('volume', 'v')]),
}

/** Changes that every node has to know. */
const GLOBAL_CHANGES: Record<string, Change> = {
  'a task runs on a network of all nodes': runs('t0'),
  'a node joins': (d) => d.add('node', [node(9999)]),
  'a node changes its address': (_, calls) =>
    calls[1]!.send({ register: registration(1, { description: { ...description(1), dataPathAddress: '10.2.0.1' } }) }),
  'a node is removed': (d) => d.write([(tx) => tx.remove('node', nodeId(9999))]),
}

test.serial('one change costs the same bytes and work in clusters of 10 and of 200 nodes', async (t) => {
  const work = countCalls(t, [
    [DispatcherSession.prototype, 'flush'],
    [DispatcherSession.prototype, 'send'],
    [AssignmentSet.prototype, 'updateDependency'],
    [VolumeAssignments.prototype, 'update'],
  ])
  const clusters = [await cluster(10), await cluster(200)]
  for (const [name, change] of Object.entries({ ...LOCAL_CHANGES, ...GLOBAL_CHANGES })) {
    const costs = []
    for (const { d, calls } of clusters) {
      for (const call of calls) {
        call.send({ beat: { periodMs: 0, clockMs: 0 } })
        call.written.length = 0
      }
      d.proposedBytes = 0
      work.count = 0
      await change(d, calls)
      await d.settle()
      const sent = calls.map((call) => call.written.reduce((sum, bytes) => sum + bytes.length, 0))
      costs.push({
        sent: Math.max(...sent),
        proposed: d.proposedBytes,
        work: work.count,
        nodes: sent.filter(Boolean).length,
      })
    }
    const [small, large] = costs as [(typeof costs)[0], (typeof costs)[0]]
    const message = `${name}: ${JSON.stringify(costs)}`
    t.true(small.sent > 0 && small.proposed > 0, message)
    // Versions are varints, which may need one more byte.
    t.true(large.sent <= small.sent + 4 && large.proposed <= small.proposed + 4, message)
    if (name in LOCAL_CHANGES) t.deepEqual([large.work, large.nodes], [small.work, small.nodes], message)
    else t.is(large.nodes, 200, message)
  }
})

test.serial('an agent keeps the members over sessions, and gets the list again only if it has changed', async (t) => {
  const d = await DispatcherFixture.create(3)
  const list = new MemberList()
  let members: string[] = []
  /** Returns how many members were sent. */
  const receive = async (call: FakeCall): Promise<number> => {
    await d.settle()
    const all = (await call.take()).flatMap((m) => m.memberChanges ?? [])
    for (const changes of all) members = list.apply(changes).members.map((m) => m.nodeId)
    return all.flatMap((changes) => changes.updated).length
  }
  const first = d.connect(0)
  t.is(await receive(first), 3)
  await d.write([(tx) => tx.create('node', node(3)), (tx) => tx.remove('node', nodeId(1))])
  t.is(await receive(first), 1)
  const second = d.connect(0, { membersDigest: list.digest })
  t.is(await receive(second), 0)
  t.deepEqual(members, [0, 2, 3].map(nodeId))
  second.emit('cancelled')
  await d.write([(tx) => tx.remove('node', nodeId(2))])
  t.is(await receive(d.connect(0, { membersDigest: list.digest })), 2)
  t.deepEqual(members, [0, 3].map(nodeId))
})

test.serial('a thousand nodes that connect at once start in small batches, and all become ready', async (t) => {
  const d = await DispatcherFixture.create(1000)
  const calls = times(1000, (i) => d.connect(i))
  const started = (): number => calls.filter((call) => call.written.length > 0).length
  await d.clock.settle()
  for (let before = 0; before < 1000;) {
    const now = started()
    t.true(now > before && now <= before + STARTS_MAX, `${before} to ${now}`)
    before = now
    await d.clock.advance(STARTS_PAUSE_MS)
  }
  await d.settle()
  t.true(calls.every((call, i) => call.error === null && d.stateOf(i) === NodeState.NODE_READY))
})

test.serial('slow starts run one at a time in their order, and those that wait are notified', async (t) => {
  const clock = new FakeClock()
  let busyMs = 0
  const queue = new StartQueue({
    ...systemClock,
    after: clock.after.bind(clock),
    monotonic: () => clock.monotonic() + busyMs,
  })
  const order: number[] = []
  const notices = [0, 0, 0, 0]
  const start = (i: number): void => {
    order.push(i)
    busyMs += QUEUED_NOTICE_MS
  }
  const done = times(4, (i) =>
    queue.run(
      () => start(i),
      () => void notices[i]!++,
    ),
  )
  await clock.advance(STARTS_PAUSE_MS)
  t.deepEqual(order, [0, 1])
  await clock.advance(2 * STARTS_PAUSE_MS)
  await Promise.all(done)
  t.deepEqual(order, [0, 1, 2, 3])
  t.deepEqual(notices, [0, 0, 0, 1])
})

test.serial('after a snapshot, a large state is rebuilt in slices, with the changes that came meanwhile', async (t) => {
  const size = RESET_SESSIONS_MAX + 10
  const { d, calls } = await cluster(size)
  await d.add(
    'task',
    times(SLICE_STEPS, (i) => task(`x${i}`, size - 1, {})),
  )
  await d.settle()
  await calls[0]!.take()
  async function* snapshot(): AsyncGenerator<Uint8Array> {
    yield* d.store.snapshot()
  }
  await d.store.restore(d.store.version, snapshot())
  await d.write([(tx) => tx.remove('task', 't1')])
  t.deepEqual(await calls[0]!.take(), [])
  await d.settle()
  const large = (await calls[0]!.take()).find((m) => m.network?.networkId === 'large')!.network!
  t.true(large.full)
  t.is(large.endpoints.length, size - 1)
  t.is(calls.filter((call) => call.error?.includes('register again')).length, 10)
})

test.serial('removals of services are sent together, and delay no other change', async (t) => {
  const d = await DispatcherFixture.create(1)
  await d.add('network', [network('net')])
  const endpoint = Endpoint.create({ virtualIps: [VirtualIP.create({ networkId: 'net', address: '10.0.0.9/16' })] })
  await d.add(
    'service',
    times(4, (i) => Service.create({ id: `s${i}`, endpoint })),
  )
  await d.add('task', [task('first', 0, { network: 'net' })])
  const call = d.connect(0)
  await d.settle()
  await call.take()
  const sentAfter = async (ms: number): Promise<string[][]> => {
    await d.clock.advance(ms)
    return (await call.take()).flatMap(({ network }) => (network ? [network.removedServices] : []))
  }
  const remove = (id: string): Promise<void> => d.write([(tx) => tx.remove('service', id)])

  await remove('s0')
  t.deepEqual(await sentAfter(1), [['s0']])
  await remove('s1')
  t.deepEqual(await sentAfter(2 * FLUSH_MS), [])
  await remove('s2')
  t.deepEqual(await sentAfter(REMOVALS_FLUSH_MS - 2 * FLUSH_MS), [['s1', 's2']])
  await remove('s3')
  await d.write([(tx) => tx.remove('task', 'first'), (tx) => tx.create('task', task('second', 0, { network: 'net' }))])
  t.deepEqual(await sentAfter(FLUSH_MS), [['s3']])
})
