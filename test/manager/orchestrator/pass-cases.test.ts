import test from 'ava'
import {
  NetworkAttachmentSpec,
  NodeRole,
  NodeStatus,
  TaskReadiness,
  TaskSpec,
  TaskState,
  type TaskStatus,
  UpdateState,
  UpdateStatus,
} from '#proto'
import { nullLogger, seededRng } from '../../../src/common/index.js'
import { Orchestrator, StabilityTracker } from '../../../src/manager/orchestrator/index.js'
import { leadingStore } from '../support/cluster.js'
import { FakeClock } from '../support/fake-clock.js'
import {
  all,
  type Change,
  cluster,
  drained,
  ENDED,
  inState,
  minutesAgo,
  NOW,
  node,
  remove,
  reports,
  STOPPING,
  service,
  serviceFields,
  task,
  volume,
} from '../support/state.js'

/** Only the orchestrator runs, so all plans and writes are its own. */
async function startOrchestrator(...changes: Change[]) {
  const clock = new FakeClock(NOW)
  const { store, log } = leadingStore(clock)
  await store.update(all(cluster(), node('w1'), node('w2'), ...changes))
  let isPlanned = false
  const observed = new Proxy(store, {
    get(_, method) {
      // The orchestrator reads the store's time only to plan a service.
      isPlanned ||= method === 'now'
      return Reflect.get(store, method).bind(store)
    },
  })
  new Orchestrator({ store: observed, clock, rng: seededRng(1), logger: nullLogger }).start()
  await clock.advance(1000)
  const isPlannedAfter = async (change: Change): Promise<boolean> => {
    isPlanned = false
    await store.update(change)
    await clock.advance(100)
    return isPlanned
  }
  return { store, log, isPlannedAfter }
}

test('a service is planned again only after a change that may concern it', async (t) => {
  const reach = (state: TaskState, fields: Partial<TaskStatus> = {}): Change =>
    task('app.1', 'w1', inState(state, fields))
  const { isPlannedAfter } = await startOrchestrator(service('app'), reach(TaskState.TASK_ASSIGNED))
  for (const [title, expected, change] of [
    ['preparing', false, reach(TaskState.TASK_PREPARING, { err: 'retrying' })],
    ['starting', false, reach(TaskState.TASK_STARTING)],
    ['waiting for a volume', true, reach(TaskState.TASK_STARTING, { blockingContainerId: 'other' })],
    ['running', true, reach(TaskState.TASK_RUNNING)],
    ['the same report', false, reach(TaskState.TASK_RUNNING)],
    ['not ready', true, reach(TaskState.TASK_RUNNING, { readiness: TaskReadiness.READINESS_UNHEALTHY })],
    ['node unknown after an election', false, node('w1', () => ({ status: NodeStatus.create() }))],
    ['another address', true, node('w1', () => ({ status: NodeStatus.create({ address: '10.0.0.9' }) }))],
    ['another host name', true, reports('w1', { hostname: 'renamed' })],
    ['another role', true, node('w1', () => ({ role: NodeRole.MANAGER }))],
    ['another node', false, drained('w2')],
    ['a home on its node', true, volume('db', { home: 'w1' })],
    ['a change of that volume', false, volume('db', { generation: 2 })],
    ['the history limit', true, cluster({ taskHistoryRetentionLimit: 1 })],
    ['another setting', false, cluster({ taskHistoryRetentionLimit: 1, volumeHomes: true })],
  ] as const)
    t.is(await isPlannedAfter(change), expected, title)
})

test('services that do not fit into one pass still share Raft entries', async (t) => {
  const { store, log } = await startOrchestrator(
    ...Array.from({ length: 100 }, (_, i) => service(`s${i}`, [], { replicas: 15 })),
  )
  t.is(store.view().list('task').length, 1500)
  t.true(log.entries < 20, `${log.entries} entries`)
})

test('a new leader cleans up the tasks and attachments whose service or node is gone', async (t) => {
  const attachment = {
    serviceId: '',
    spec: TaskSpec.create({ attachment: NetworkAttachmentSpec.create({ containerId: 'c' }) }),
  }
  const { store } = await startOrchestrator(
    service('app'),
    task('app.1', 'w1'),
    task('app.2', 'gone'),
    task('app.3', 'w1', attachment),
    task('app.4', 'w1', { ...attachment, ...STOPPING }),
    task('app.5', 'w1', { ...attachment, ...ENDED }),
    task('app.6', 'gone', attachment),
    remove('service', 'app'),
  )
  t.deepEqual(
    store
      .view()
      .list('task')
      .map(({ id, desiredState }) => [id, desiredState]),
    [
      ['app.1', TaskState.TASK_REMOVE],
      ['app.3', TaskState.TASK_RUNNING],
      ['app.4', TaskState.TASK_SHUTDOWN],
    ],
  )
})

const UNTIMED = { monitor: null }
const updateIn = (state: UpdateState): Change => serviceFields('app', { updateStatus: UpdateStatus.create({ state }) })
for (const [title, seconds, fields, change] of [
  ['whose report is lost', 66, {}, all()],
  ['whose period was shortened', 6, { monitor: 20e9 }, all()],
  ['in a crash loop', 81, { monitor: 20e9, earlierFailures: 3 }, all()],
  ['of an earlier specification', 81, { monitor: 20e9 }, service('app', [], { image: 'v2' })],
  ['from before an upgrade', 0, UNTIMED, all()],
  ['from just before an upgrade', 6, { ...UNTIMED, ...inState(TaskState.TASK_RUNNING) }, all()],
  ['from before an upgrade, in an update', 6, UNTIMED, updateIn(UpdateState.UPDATE_UPDATING)],
  ['from before an upgrade, in a paused update', 6, UNTIMED, updateIn(UpdateState.UPDATE_PAUSED)],
] as const)
  test(`the leader marks a task ${title} as stable after ${seconds} s`, async (t) => {
    const clock = new FakeClock(NOW)
    const { store } = leadingStore(clock)
    await store.update(
      all(
        node('w1'),
        service('app'),
        task('app.1', 'w1', {
          monitor: 5e9,
          ...inState(TaskState.TASK_RUNNING, { timestamp: minutesAgo(10) }),
          ...fields,
        }),
        change,
      ),
    )
    new StabilityTracker({ store, clock, logger: nullLogger }).start()
    const isMarked = (): boolean => store.view().get('task', 'app.1')!.status!.isStable
    if (seconds > 0) await clock.advance(seconds * 1000 - 200)
    t.false(isMarked())
    await clock.advance(400)
    t.true(isMarked())
  })
