import test from 'ava'
import {
  Cluster,
  ClusterSpec,
  MaintenanceAction,
  MaintenanceRequest,
  ManagerStatus,
  Node,
  NodeDescription,
  NodeReport,
  NodeState,
  NodeStatus,
  ReportBatch,
  Task,
  TaskState,
  TaskStatus,
  TaskStatusUpdate,
} from '#proto'
import { type Clock, nullLogger, systemClock } from '../../../src/common/index.js'
import { NodeLivenessTracker } from '../../../src/manager/dispatcher/index.js'
import { createStore, type ReplicatedStore } from '../../../src/manager/index.js'
import { ENFORCER_MESSAGE, mayStillRun } from '../../../src/manager/objects/index.js'
import { MemoryLog } from '../memory-log.js'
import { FakeClock } from '../support/fake-clock.js'

const { NODE_UNKNOWN, NODE_DOWN, NODE_READY } = NodeState
const node = (id: string, state: NodeState): Node => Node.create({ id, status: NodeStatus.create({ state }) })
const settled = (): Promise<void> => new Promise((r) => setImmediate(() => setImmediate(r)))

interface Fixture {
  readonly tracker: NodeLivenessTracker
  readonly clock: FakeClock
  readonly store: ReplicatedStore
  state(id: string): NodeState | undefined
  isUnresponsive(id: string): boolean | undefined
  tell(report: Partial<NodeReport>, manager?: string): Promise<void>
  /** Lets time pass while manager m1 keeps reporting, without heartbeats. */
  pass(ms: number): Promise<void>
  /** Lets time pass in which the tracker's process does not run. */
  stall(ms: number): void
}

async function startTracker(nodes: readonly Node[], periodNanos = 5e9): Promise<Fixture> {
  const clock = new FakeClock()
  const store = createStore({ clock })
  store.connect(new MemoryLog().proposer(store))
  store.setLeading(true)
  await store.update((tx) => {
    tx.create(
      'cluster',
      Cluster.create({ id: 'c', spec: ClusterSpec.create({ dispatcherHeartbeatPeriod: periodNanos }) }),
    )
    for (const n of nodes) tx.create('node', n)
  })
  let stalledMs = 0
  const stalling: Clock = {
    ...systemClock,
    now: () => clock.now(),
    monotonic: () => clock.monotonic() + stalledMs,
    after: (ms, fn) => clock.after(ms, fn),
    every: (ms, fn) => clock.every(ms, fn),
  }
  const made = new NodeLivenessTracker(store, 'leader', stalling, nullLogger)
  await settled()
  let sequence = 0
  return {
    tracker: made,
    clock,
    store,
    state: (id) => store.view().get('node', id)?.status?.state,
    isUnresponsive: (id) => store.view().get('node', id)?.status?.unresponsive,
    tell: (report, manager = 'm1') =>
      made.accept(manager, ReportBatch.create({ sequence: ++sequence, reports: [NodeReport.create(report)] })),
    stall(ms) {
      stalledMs += ms
    },
    async pass(ms) {
      for (let left = ms; left > 0; left -= 500) {
        await made.accept('m1', ReportBatch.create({ sequence: ++sequence }))
        await clock.advance(Math.min(left, 500))
      }
      await settled()
    },
  }
}
const description = NodeDescription.create({ hostname: 'h' })

test('a new leader takes ready nodes as unknown, and those that stay silent for one period as down', async (t) => {
  const d = await startTracker([node('a', NODE_READY), node('b', NODE_READY), node('c', NODE_DOWN)])
  t.deepEqual(['a', 'b', 'c'].map(d.state), [NODE_UNKNOWN, NODE_UNKNOWN, NODE_DOWN])
  await d.clock.advance(5000)
  await d.tell({ nodeId: 'a', sessionId: 's', description, address: '10.1.1.1' })
  t.is(d.state('a'), NODE_READY)
  t.is(d.store.view().get('node', 'a')?.status?.address, '10.1.1.1')
  t.is(d.tracker.managerOf('a'), 'm1')
  await d.clock.advance(6000)
  await settled()
  t.deepEqual(['a', 'b', 'c'].map(d.state), [NODE_READY, NODE_DOWN, NODE_DOWN])
  d.tracker.stop()
})

test('a node is down 10 s after it was last heard, and up again when its session goes on', async (t) => {
  const d = await startTracker([node('a', NODE_UNKNOWN)])
  await d.tell({ nodeId: 'a', sessionId: 's', description })
  for (let i = 0; i < 20; i++) {
    await d.clock.advance(1000)
    await d.tell({ nodeId: 'a', sessionId: 's' })
  }
  t.is(d.state('a'), NODE_READY)
  // An older session of the node does not keep it alive.
  for (let i = 1; i <= 9; i++) {
    await d.clock.advance(1000)
    await d.tell({ nodeId: 'a', sessionId: 'older', silentMs: 5000 + i * 1000 })
  }
  await settled()
  t.is(d.state('a'), NODE_READY)
  await d.clock.advance(2000)
  await settled()
  t.is(d.state('a'), NODE_DOWN)
  t.is(d.tracker.managerOf('a'), null)
  await d.tell({ nodeId: 'a', sessionId: 's' })
  t.is(d.state('a'), NODE_READY)
  d.tracker.stop()
})

test('a beat counts from when it was heard, however long it was on its way to the leader', async (t) => {
  const d = await startTracker([node('a', NODE_UNKNOWN)])
  await d.tell({ nodeId: 'a', sessionId: 's', description })
  await d.clock.advance(2000)
  await d.tell({ nodeId: 'a', sessionId: 's', silentMs: 500 })
  await d.clock.advance(9400)
  await settled()
  t.is(d.state('a'), NODE_READY)
  await d.clock.advance(200)
  await settled()
  t.is(d.state('a'), NODE_DOWN)
  await d.tell({ nodeId: 'a', sessionId: 's', silentMs: 11_000 })
  t.is(d.state('a'), NODE_DOWN, 'that one was sent before')
  d.tracker.stop()
})

test('a node is unresponsive 3 s after its last heartbeat, stays ready, and recovers with the next one', async (t) => {
  const d = await startTracker([node('a', NODE_UNKNOWN)])
  await d.tell({ nodeId: 'a', sessionId: 's', description })
  await d.pass(2900)
  t.false(d.isUnresponsive('a'))
  await d.pass(100)
  t.true(d.isUnresponsive('a'))
  // An outage of 5 s, 1.5 s after the last reported heartbeat, and 3 s to reconnect.
  await d.pass(6500)
  t.is(d.state('a'), NODE_READY)
  await d.tell({ nodeId: 'a', sessionId: 'next', description })
  t.false(d.isUnresponsive('a'))
  await d.pass(3000)
  t.true(d.isUnresponsive('a'))
  await d.tell({ nodeId: 'a', sessionId: 'next' })
  t.false(d.isUnresponsive('a'))
  d.tracker.stop()
})

test('when a manager falls silent, it is unresponsive after 3 s, and its agents have 6 s to move', async (t) => {
  const d = await startTracker([node('m2', NODE_UNKNOWN), node('a', NODE_UNKNOWN)])
  for (const nodeId of ['m2', 'a']) await d.tell({ nodeId, sessionId: 's', description }, 'm2')
  await d.pass(3000)
  t.deepEqual(['m2', 'a'].map(d.isUnresponsive), [true, false])
  await d.pass(3000)
  t.true(d.isUnresponsive('a'))
  d.tracker.stop()
})

test('a new leader counts the election against the previous leader, and keeps the marks on other nodes', async (t) => {
  const previous = { ...node('previous', NODE_READY), managerStatus: ManagerStatus.create({ leader: true }) }
  const silent = Node.create({ id: 'silent', status: NodeStatus.create({ state: NODE_READY, unresponsive: true }) })
  const d = await startTracker([previous, silent, node('a', NODE_READY)])
  const ids = ['previous', 'silent', 'a']
  t.deepEqual(ids.map(d.isUnresponsive), [false, true, false])
  await d.pass(1000)
  t.deepEqual(ids.map(d.isUnresponsive), [true, true, false])
  await d.pass(7000)
  t.deepEqual(ids.map(d.state), [NODE_DOWN, NODE_UNKNOWN, NODE_UNKNOWN])
  d.tracker.stop()
})

test('a manager that registers an abandoned session again does not displace the current one', async (t) => {
  const d = await startTracker([node('a', NODE_UNKNOWN)])
  await d.tell({ nodeId: 'a', sessionId: 'abandoned', description }, 'm2')
  await d.pass(3000)
  await d.tell({ nodeId: 'a', sessionId: 'current', description })
  await d.tell({ nodeId: 'a', sessionId: 'abandoned', description, silentMs: 3000 }, 'm2')
  t.is(d.tracker.managerOf('a'), 'm1')
  // Even if that report was delayed, so that it seems recent, the next heartbeat corrects it.
  await d.tell({ nodeId: 'a', sessionId: 'abandoned', description }, 'm2')
  for (let i = 0; i < 15; i++) {
    await d.pass(1000)
    await d.tell({ nodeId: 'a', sessionId: 'current' })
    t.is(d.state('a'), NODE_READY)
  }
  t.is(d.tracker.managerOf('a'), 'm1')
  d.tracker.stop()
})

test('a longer heartbeat period gives nodes more time', async (t) => {
  const d = await startTracker([node('a', NODE_UNKNOWN)], 20e9)
  await d.tell({ nodeId: 'a', sessionId: 's', description })
  await d.clock.advance(38_000)
  await settled()
  t.is(d.state('a'), NODE_READY)
  await d.clock.advance(3000)
  await settled()
  t.is(d.state('a'), NODE_DOWN)
  d.tracker.stop()
})

test('statuses move tasks forward only, of their own node only, and may be repeated', async (t) => {
  const d = await startTracker([node('a', NODE_UNKNOWN)])
  const task = Task.create({ id: 't', nodeId: 'a', status: TaskStatus.create({ state: TaskState.TASK_ASSIGNED }) })
  await d.store.update((tx) => tx.create('task', task))
  const report = (nodeId: string, state: TaskState, message = ''): Promise<void> =>
    d.tell({
      nodeId,
      sessionId: 's',
      statuses: [TaskStatusUpdate.create({ taskId: 't', status: TaskStatus.create({ state, message }) })],
    })
  const stored = (): Task => d.store.view().get('task', 't')!
  await report('a', TaskState.TASK_RUNNING, 'started')
  t.is(stored().status?.state, TaskState.TASK_RUNNING)
  t.is(stored().status?.appliedBy, 'leader')
  const version = stored().meta?.version?.index
  await report('a', TaskState.TASK_RUNNING, 'started')
  await report('a', TaskState.TASK_PREPARING, 'late')
  await report('b', TaskState.TASK_FAILED, 'not mine')
  await report('a', TaskState.TASK_NEW)
  t.is(stored().meta?.version?.index, version)
  await report('a', TaskState.TASK_FAILED, 'broken')
  t.is(stored().status?.message, 'broken')
  d.tracker.stop()
})

test('tasks of a node that is down for a day are orphaned, others are not', async (t) => {
  const d = await startTracker([node('a', NODE_UNKNOWN), node('b', NODE_UNKNOWN)])
  const task = (id: string, nodeId: string, state: TaskState): Task =>
    Task.create({ id, nodeId, status: TaskStatus.create({ state }) })
  await d.store.update((tx) => {
    tx.create('task', task('running', 'a', TaskState.TASK_RUNNING))
    tx.create('task', task('failed', 'a', TaskState.TASK_FAILED))
    tx.create('task', task('other', 'b', TaskState.TASK_RUNNING))
  })
  await d.tell({ nodeId: 'b', sessionId: 's', description })
  await d.clock.advance(11_000)
  await settled()
  t.is(d.state('a'), NODE_DOWN)
  const state = (id: string): TaskState | undefined => d.store.view().get('task', id)?.status?.state
  for (let h = 0; h < 24 * 60 + 2; h++) {
    // The wall clock is a week ahead at first, and then a week behind.
    d.clock.offsetMs = (h < 60 ? 7 : -7) * 24 * 3_600_000
    t.is(d.state('a'), NODE_DOWN)
    if (h < 24 * 60 - 2) t.is(state('running'), TaskState.TASK_RUNNING, `minute ${h}`)
    await d.clock.advance(60_000)
    // Down as well by then, but never for long.
    await d.tell({ nodeId: 'b', sessionId: 's' })
  }
  await settled()
  t.is(state('running'), TaskState.TASK_ORPHANED)
  t.is(state('failed'), TaskState.TASK_FAILED)
  t.is(state('other'), TaskState.TASK_RUNNING)
  d.tracker.stop()
})

test('a task that the constraint enforcer has rejected keeps its addresses until its node has ended it', async (t) => {
  const d = await startTracker([node('a', NODE_UNKNOWN)])
  const status = TaskStatus.create({ state: TaskState.TASK_REJECTED, message: ENFORCER_MESSAGE, err: 'why' })
  await d.store.update((tx) => tx.create('task', Task.create({ id: 't', nodeId: 'a', status })))
  const stored = (): Task => d.store.view().get('task', 't')!
  const report = (state: TaskState): Promise<void> =>
    d.tell({
      nodeId: 'a',
      sessionId: 's',
      description,
      statuses: [TaskStatusUpdate.create({ taskId: 't', status: TaskStatus.create({ state }) })],
    })
  await report(TaskState.TASK_RUNNING)
  t.true(mayStillRun(stored()))
  await report(TaskState.TASK_SHUTDOWN)
  t.false(mayStillRun(stored()))
  t.like(stored().status, { state: TaskState.TASK_REJECTED, err: 'why' })
  d.tracker.stop()
})

test('a node that joins and never comes is down too; a stopped tracker takes nothing', async (t) => {
  const d = await startTracker([])
  const n = node('late', NODE_UNKNOWN)
  await d.store.update((tx) => tx.create('node', n))
  d.tracker.observeNode(n, false)
  await d.clock.advance(11_000)
  await settled()
  t.is(d.state('late'), NODE_DOWN)
  d.tracker.stop()
  await t.throwsAsync(d.tell({ nodeId: 'late', sessionId: 's', description }), { code: 'notLeader' })
})

/** A leader with a thousand ready nodes, whose sessions are with manager m2. */
async function largeCluster() {
  const ids = Array.from({ length: 1000 }, (_, i) => `n${i}`)
  const d = await startTracker(ids.map((id) => node(id, NODE_READY)))
  const report = (nodeIds: readonly string[], manager: string, fields: Partial<NodeReport> = {}): Promise<void> => {
    const reports = nodeIds.map((nodeId) => NodeReport.create({ nodeId, sessionId: manager, ...fields }))
    return d.tracker.accept(manager, ReportBatch.create({ reports }))
  }
  await report(ids, 'm2', { description })
  return { d, ids, report }
}

test('a thousand nodes that need 25 s to reach another manager stay ready; one that never does is down later', async (t) => {
  const { d, ids, report } = await largeCluster()
  const [dead, ...others] = ids as [string, ...string[]]
  for (let back = 0; back < others.length; back += 40) {
    await d.pass(1000)
    await report(others.slice(0, back), 'm1')
    await report(others.slice(back, back + 40), 'm1', { description })
    t.false(ids.some((id) => d.state(id) !== NODE_READY || d.isUnresponsive(id)))
  }
  for (let i = 0; i < 16; i++) {
    await d.pass(1000)
    await report(others, 'm1')
  }
  t.deepEqual(
    ids.filter((id) => d.state(id) !== NODE_READY),
    [dead],
  )
  d.tracker.stop()
})

test('a single silent node of a thousand is down after 10 s, as in a small cluster', async (t) => {
  const { d, ids, report } = await largeCluster()
  for (let i = 1; i <= 10; i++) {
    t.is(d.state('n0'), NODE_READY)
    await d.pass(1000)
    await report(ids.slice(1), 'm2')
  }
  t.is(d.state('n0'), NODE_DOWN)
  d.tracker.stop()
})

test("the leader's own stalls do not count against a node, neither one long nor many short ones", async (t) => {
  const d = await startTracker([node('a', NODE_READY)])
  await d.tell({ nodeId: 'a', sessionId: 's', description })
  d.stall(30_000)
  for (let i = 0; i < 18; i++) {
    await d.pass(500)
    d.stall(400)
  }
  t.is(d.state('a'), NODE_READY)
  await d.pass(1500)
  t.is(d.state('a'), NODE_DOWN)
  d.tracker.stop()
})

test('a node whose registration waits at a manager is not down, and not ready either', async (t) => {
  const d = await startTracker([node('a', NODE_READY), node('b', NODE_DOWN)])
  for (let i = 0; i < 20; i++) {
    await d.tracker.accept('m1', ReportBatch.create({ queuedNodes: ['a', 'b'] }))
    await d.pass(1000)
  }
  t.deepEqual(['a', 'b'].map(d.state), [NODE_UNKNOWN, NODE_DOWN])
  await d.pass(9500)
  t.is(d.state('a'), NODE_DOWN)
  d.tracker.stop()
})

test('a new leader of a thousand nodes marks the previous leader at once, and others only if they stay silent', async (t) => {
  const ids = Array.from({ length: 1000 }, (_, i) => `n${i}`)
  const previous = { ...node('previous', NODE_READY), managerStatus: ManagerStatus.create({ leader: true }) }
  const d = await startTracker([previous, ...ids.map((id) => node(id, NODE_READY))])
  const unknown = (): string[] => ['previous', ...ids].filter((id) => d.state(id) === NODE_UNKNOWN)
  await d.pass(1000)
  t.deepEqual(unknown(), ['previous'])
  const reports = ids.slice(1).map((nodeId) => NodeReport.create({ nodeId, sessionId: 's', description }))
  await d.tracker.accept('m1', ReportBatch.create({ reports }))
  await d.pass(1000)
  t.deepEqual(unknown(), ['previous', 'n0'])
  d.tracker.stop()
})

test('a status that the store refuses is written again, while the leader stays', async (t) => {
  const d = await startTracker([node('a', NODE_READY)])
  await d.tell({ nodeId: 'a', sessionId: 's', description })
  d.store.setLeading(false)
  await d.pass(30_000)
  t.is(d.state('a'), NODE_READY)
  d.store.setLeading(true)
  await d.pass(2000)
  t.is(d.state('a'), NODE_DOWN)
  d.store.setLeading(false)
  await t.throwsAsync(d.tell({ nodeId: 'a', sessionId: 's' }))
  d.store.setLeading(true)
  await d.tell({ nodeId: 'a', sessionId: 's' })
  await d.pass(2000)
  t.is(d.state('a'), NODE_READY)
  d.tracker.stop()
})

test('a node that installs a package is unresponsive at once, but down only after ten minutes', async (t) => {
  const asked = (id: string, action: MaintenanceAction): Node => ({
    ...node(id, NODE_READY),
    maintenanceRequest: MaintenanceRequest.create({ action }),
  })
  const f = await startTracker([
    asked('installs', MaintenanceAction.MAINTENANCE_INSTALL),
    asked('downloads', MaintenanceAction.MAINTENANCE_DOWNLOAD),
  ])
  await f.clock.advance(9 * 60_000)
  t.is(f.state('downloads'), NODE_DOWN)
  t.not(f.state('installs'), NODE_DOWN)
  t.true(f.isUnresponsive('installs'))
  await f.clock.advance(2 * 60_000)
  t.is(f.state('installs'), NODE_DOWN)
  f.tracker.stop()
})

test('a restarting daemon has two more minutes, also under a new leader, and none once it is back', async (t) => {
  const restarting = { ...description, restartingInstanceId: 7 }
  const f = await startTracker([
    { ...node('earlier', NODE_READY), description: restarting },
    node('away', NODE_READY),
    node('back', NODE_READY),
  ])
  for (const nodeId of ['away', 'back']) await f.tell({ nodeId, sessionId: 's', description: restarting })
  await f.pass(60_000)
  t.deepEqual(['earlier', 'away', 'back'].map(f.state), [NODE_UNKNOWN, NODE_READY, NODE_READY])
  t.true(f.isUnresponsive('away'))
  await f.tell({ nodeId: 'back', sessionId: 'next', description })
  await f.pass(11_000)
  t.is(f.state('back'), NODE_DOWN)
  await f.pass(58_000)
  t.is(f.state('away'), NODE_READY)
  await f.pass(2000)
  t.deepEqual(['earlier', 'away'].map(f.state), [NODE_DOWN, NODE_DOWN])
  f.tracker.stop()
})

test('becoming stable keeps the time since which a task runs, and a later status does not undo it', async (t) => {
  const f = await startTracker([node('a', NODE_READY)])
  await f.store.update((tx) => tx.create('task', Task.create({ id: 't', nodeId: 'a' })))
  const report = async (state: TaskState, isStable: boolean) => {
    await f.pass(1000)
    await f.tell({
      nodeId: 'a',
      statuses: [TaskStatusUpdate.create({ taskId: 't', status: TaskStatus.create({ state, isStable }) })],
    })
    return f.store.view().get('task', 't')!.status!
  }
  const running = await report(TaskState.TASK_RUNNING, false)
  t.deepEqual(await report(TaskState.TASK_RUNNING, true), { ...running, isStable: true })
  t.like(await report(TaskState.TASK_FAILED, false), { state: TaskState.TASK_FAILED, isStable: true })
})

for (const [nodes, waitingS, downS] of [
  [20, 300, 10],
  [120, 0, 13],
  [120, 100, 115],
  [120, 1000, 610],
] as const)
  test(`${nodes} silent nodes are down after ${downS} s if connections wait for a manager for ${waitingS} s`, async (t) => {
    const d = await startTracker(Array.from({ length: nodes }, (_, i) => node(`n${i}`, NODE_READY)))
    let seconds = 0
    for (; d.state('n0') !== NODE_DOWN; seconds++) {
      await d.tracker.accept('m2', ReportBatch.create({ hasWaitingConnections: seconds < waitingS }))
      await d.pass(1000)
    }
    t.is(seconds, downS)
    d.tracker.stop()
  })
