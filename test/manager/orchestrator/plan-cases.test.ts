import {
  ConfigReference,
  ContainerStatus,
  JobResult,
  JobRun,
  JobStatus,
  type Mount,
  Overlap,
  ResourceRequirements,
  Resources,
  RestartCondition,
  RestartPolicy,
  Schedule,
  TaskReadiness,
  TaskState,
  UpdateConfig,
  UpdateFailureAction,
  UpdateOrder,
  UpdateState,
  UpdateStatus,
} from '#proto'
import { runAtOnce } from '../../../src/common/index.js'
import { unfitTasks } from '../../../src/manager/orchestrator/constraint-enforcer.js'
import {
  findPausedUser,
  newIteration,
  newUpdateProgress,
  planService,
} from '../../../src/manager/orchestrator/index.js'
import { VolumePlacement } from '../../../src/manager/volume-model/placement.js'
import { type ServiceOptions, serviceSpec } from '../support/service-spec.js'
import {
  all,
  type Change,
  copy,
  down,
  drained,
  ENDED,
  earlier,
  GLOBAL,
  home,
  inState,
  JOB,
  minutesAgo,
  mount,
  onlyOn,
  paused,
  readOnly,
  remove,
  STOPPING,
  service,
  serviceFields,
  stopped,
  task,
  volume,
} from '../support/state.js'
import { newId, testTable } from '../support/table.js'

const app = (options: ServiceOptions = {}, mounts: Mount[] = []): Change =>
  service('app', mounts, { image: 'v1', ...options })
const update = (config: Partial<UpdateConfig>): ServiceOptions => ({
  spec: { update: UpdateConfig.create({ parallelism: 1, ...config }) },
})
const restart = (policy: Partial<RestartPolicy>): ServiceOptions => ({
  task: { restart: RestartPolicy.create({ condition: RestartCondition.RESTART_ANY, ...policy }) },
})
const status = (state: UpdateState, fields: Partial<UpdateStatus> = {}): Change =>
  serviceFields('app', { updateStatus: UpdateStatus.create({ state, startedAt: minutesAgo(5), ...fields }) })
const v2 = (options: ServiceOptions = {}, mounts: Mount[] = []): Change =>
  all(app({ image: 'v2', ...options }, mounts), status(UpdateState.UPDATE_UPDATING))
/** Returns a running service with a task on w1, and one for each further replica on the next node. */
const running = (options: ServiceOptions = {}, mounts: Mount[] = []): Change =>
  earlier(
    10,
    app(options, mounts),
    ...Array.from({ length: options.replicas ?? 1 }, (_, i) => task(`app.${i + 1}`, `w${i + 1}`)),
  )
const START_FIRST = update({ order: UpdateOrder.START_FIRST })
const NEVER = restart({ condition: RestartCondition.RESTART_NONE })
const TWO = { replicas: 2 }
const FAILED = inState(TaskState.TASK_FAILED)
const COMPLETE = inState(TaskState.TASK_COMPLETE)
const STARTING = inState(TaskState.TASK_STARTING)
const UNSTABLE = inState(TaskState.TASK_RUNNING)
const UNSCHEDULABLE = inState(TaskState.TASK_PENDING, { err: 'no suitable node' })
const PREPARED = { desiredState: TaskState.TASK_READY, predecessorId: 'app.1', ...inState(TaskState.TASK_READY) }
const gentleDrain = drained('w1', { drainOrder: UpdateOrder.START_FIRST })

/** What one plan does to the tasks and to the update. `meanwhile` happens between the plan and its writes. */
const planned =
  (meanwhile: Change = all()): Change =>
  (tx) => {
    const input = {
      service: tx.get('service', 'app')!,
      cluster: tx.cluster(),
      view: tx,
      now: tx.now,
      newId,
      memory: newUpdateProgress(),
    }
    const units = runAtOnce(runAtOnce(planService(input)).units())
    meanwhile(tx)
    const before = new Map(tx.list('task').map((t) => [t.id, t.desiredState]))
    all(...units)(tx)
    const verb = (state: TaskState): string =>
      state === TaskState.TASK_READY
        ? 'prepare'
        : state === TaskState.TASK_REMOVE
          ? 'remove'
          : state === TaskState.TASK_SHUTDOWN
            ? 'stop'
            : 'start'
    const changes = tx
      .list('task')
      .filter((t) => before.get(t.id) !== t.desiredState)
      .map(
        (t) =>
          `${verb(t.desiredState)} ${before.has(t.id) ? t.id : `${t.spec!.container!.image} in ${t.nodeId || t.slot}`}`,
      )
    const deleted = [...before.keys()].flatMap((id) => (tx.get('task', id) ? [] : `delete ${id}`))
    return [...changes.sort(), ...deleted, tx.get('service', 'app')?.updateStatus?.message].filter(Boolean).join(', ')
  }

testTable('a task is replaced as its restart policy says', [], planned(), {
  running: ['', running()],
  failed: ['prepare v1 in 1, stop app.1', running(), task('app.1', 'w1', FAILED)],
  'on a drained node': ['start v1 in 1, stop app.1', running(), task('app.1', 'w1', FAILED), drained('w1')],
  'with a successor': ['stop app.1', running(), task('app.1', 'w1', FAILED), task('app.1.b', 'w2')],
  never: ['stop app.1', running(NEVER), task('app.1', 'w1', FAILED)],
  'or a later task is being removed': [
    'prepare v1 in 1',
    running(NEVER),
    task('app.1', 'w1', { ...FAILED, ...STOPPING }),
    task('app.1.b', 'w2', { desiredState: TaskState.TASK_REMOVE }),
  ],
  'unless by hand': [
    'prepare v1 in 1, stop app.1',
    running(NEVER),
    task('app.1', 'w1', { replace: UpdateOrder.STOP_FIRST }),
  ],
  'no attempt left': [
    'stop app.1.b',
    running(restart({ maxAttempts: 1 })),
    task('app.1', 'w1', { ...FAILED, ...STOPPING }),
    task('app.1.b', 'w1', FAILED),
  ],
  'a restart by hand resets them': [
    'prepare v1 in 1, stop app.1.b',
    running(restart({ maxAttempts: 1 })),
    task('app.1', 'w1', { ...FAILED, ...STOPPING, replace: UpdateOrder.STOP_FIRST }),
    task('app.1.b', 'w1', FAILED),
  ],
  'an armed home is down': [
    '',
    running({}, [mount('db')]),
    home('db', 'w1'),
    volume('db', { isArmed: true }),
    down('w1'),
  ],
  'before its task ran': [
    'start v1 in 1, stop app.1',
    running({}, [mount('db')]),
    task('app.1', 'w1', STARTING),
    home('db', 'w1'),
    volume('db', { isArmed: true }),
    down('w1'),
  ],
  'or is removed': [
    'start v1 in 1, stop app.1',
    running({}, [mount('db')]),
    home('db', 'w1'),
    volume('db', { isArmed: true }),
    remove('node', 'w1'),
  ],
  'of two in a slot, the one that runs stays': [
    'stop app.1',
    running(),
    task('app.1', 'w1', STARTING),
    task('app.1.b', 'w2'),
  ],
  'a successor is no longer needed': ['stop app.1.b', running(), task('app.1.b', 'w2', PREPARED)],
  'an empty slot above the replicas': ['remove app.2', running(), task('app.2', 'w2', ENDED)],
  'an empty slot waits for its last task': ['prepare v1 in 1', running(), task('app.1', 'w1', STOPPING)],
  'unless it starts first': ['start v1 in 1', running(START_FIRST), task('app.1', 'w1', STOPPING)],
})

const failedSuccessors = all(
  earlier(2, task('app.1.b', 'w2', { ...FAILED, ...STOPPING })),
  task('app.1.c', 'w2', { ...FAILED, ...STOPPING }),
)
testTable('a start-first drain keeps a running task until a successor is stable', [gentleDrain], planned(), {
  'none yet': ['start v1 in 1', running()],
  starting: ['', running(), task('app.1.b', 'w2', STARTING)],
  'not stable': ['', running(), task('app.1.b', 'w2', UNSTABLE)],
  stable: ['stop app.1', running(), task('app.1.b', 'w2')],
  'they fail': ['start v1 in 1', running(), failedSuccessors],
  'too often': ['', running(restart({ maxAttempts: 1 })), failedSuccessors],
  'no restarts': ['stop app.1', running(NEVER)],
  'it does not run yet': ['prepare v1 in 1, stop app.1', running(), task('app.1', 'w1', STARTING)],
  'its volume has to move first': ['', running({}, [mount('db')]), home('db', 'w1')],
  'a job never runs twice': ['prepare v1 in 0, stop app.0', app(JOB), task('app.0', 'w1')],
})

const ON_W1 = { ...GLOBAL, ...onlyOn('w1') }
const replica = all(service('web'), task('web.1', 'w1'))
testTable(
  'a global task leaves a node after the other tasks only in a start-first drain',
  [running(ON_W1), replica],
  planned(),
  {
    'start-first': ['', gentleDrain],
    'they have left': ['stop app.1', gentleDrain, task('web.1', 'w1', ENDED)],
    'stop-first': [/stop app.1/, drained('w1')],
    down: ['stop app.1', gentleDrain, down('w1')],
    removed: ['stop app.1', remove('node', 'w1')],
    'not running': ['stop app.1', gentleDrain, task('app.1', 'w1', STARTING)],
    'restarted by hand': ['stop app.1', gentleDrain, task('app.1', 'w1', { replace: UpdateOrder.STOP_FIRST })],
    'another constraint': ['stop app.1', gentleDrain, app({ ...GLOBAL, ...onlyOn('w9') })],
  },
)
testTable(
  'a global task without restarts returns only if it did not end by itself',
  [running({ ...GLOBAL, task: { ...ON_W1.task, ...NEVER.task } })],
  planned(),
  {
    failed: ['', task('app.1', 'w1', { ...FAILED, ...STOPPING })],
    stopped: ['start v1 in w1', task('app.1', 'w1', ENDED)],
    orphaned: ['start v1 in w1', task('app.1', 'w1', { ...STOPPING, ...inState(TaskState.TASK_ORPHANED) })],
    'paused node': ['', task('app.1', 'w1', ENDED), paused('w1')],
  },
)

const GLOBAL_JOB = app({ mode: { globalJob: {} }, ...onlyOn('w1') })
testTable('a job runs in each open slot, and keeps its results', [], planned(), {
  'new': ['start v1 in 0', app(JOB)],
  imported: ['', app(JOB), serviceFields('app', { jobStatus: JobStatus.create({ imported: true }) })],
  'a stopped slot': ['', app(JOB), stopped('app', '0')],
  'stopped after its end': ['', app(JOB), task('app.0', 'w1', COMPLETE), stopped('app')],
  'a slot too many': ['remove app.1', app(JOB), task('app.0', 'w1'), task('app.1', 'w1')],
  global: ['start v1 in w1', GLOBAL_JOB],
  'on a paused node': ['', GLOBAL_JOB, paused('w1')],
  'stopped there': ['', GLOBAL_JOB, stopped('app', 'w1')],
  'drained while it runs': ['stop app.0', GLOBAL_JOB, task('app.0', 'w1'), drained('w1')],
  'drained after its end': ['', GLOBAL_JOB, task('app.0', 'w1', COMPLETE), drained('w1')],
})

const gpus = (count: number, kind = 'gpu'): ServiceOptions => ({
  task: {
    resources: ResourceRequirements.create({
      reservations: Resources.create({ generic: [{ kind, value: '', count }] }),
    }),
  },
})
const waiting = task('app.1.b', '', { ...PREPARED, ...UNSCHEDULABLE })
const KEEPS_OLD = /^; blocked: a new task cannot start: no suitable node; the old task keeps running: make room, change/
const SWITCHES = /^stop app.1$/
testTable(
  'a stop-first update stops the old task for one that is prepared, or that may need its place',
  [],
  planned(),
  {
    'it begins': ['prepare v2 in 1', running(), v2()],
    prepared: [SWITCHES, running(), v2(), task('app.1.b', 'w2', PREPARED)],
    'in its restart delay': ['', running(), v2(), task('app.1.b', 'w2', { ...PREPARED, startAfter: minutesAgo(-1) })],
    'no node': [KEEPS_OLD, running(gpus(2)), v2(gpus(2)), waiting],
    'it needs fewer devices': [SWITCHES, running(gpus(2)), v2(gpus(1)), waiting],
    'or others': [SWITCHES, running(gpus(2)), v2(gpus(2, 'fpga')), waiting],
    'before the scheduler has tried': [
      '',
      running(gpus(2)),
      v2(gpus(1)),
      task('app.1.b', '', { ...PREPARED, ...inState(TaskState.TASK_PENDING) }),
    ],
    'no address': [
      /resize the network/,
      running(gpus(2)),
      v2(gpus(1)),
      task('app.1.b', '', { ...PREPARED, ...inState(TaskState.TASK_NEW, { err: 'no address' }) }),
    ],
    'another node': [SWITCHES, running({}, [readOnly('db')]), home('db', 'w1'), v2(onlyOn('w2')), waiting],
    'but it writes to a volume there': [
      KEEPS_OLD,
      running({}, [mount('db')]),
      home('db', 'w1'),
      v2(onlyOn('w2')),
      waiting,
    ],
    'the old task does not run': ['prepare v2 in 1, stop app.1', running(), task('app.1', 'w1', STARTING), v2()],
    'and has no node': ['start v2 in 1, stop app.1', running(), task('app.1', '', UNSCHEDULABLE), v2()],
    'no other node is up': [
      /^; blocked: node w1 is paused/,
      running(),
      v2(),
      paused('w1'),
      down('w2'),
      down('w3'),
      drained('m1'),
    ],
    'it has to leave the paused node': ['prepare v2 in 1', running(), v2(onlyOn('w9')), paused('w1')],
  },
)

const PAUSES = /update paused due to failure or early termination of task app.1.b/
const replaced = task('app.1', 'w1', ENDED)
const crashed = task('app.1.b', 'w1', { ...FAILED, monitor: 5e9 })
const ROLLS_BACK = update({ failureAction: UpdateFailureAction.FAILURE_ROLLBACK })
testTable('an update goes from slot to slot, and ends when its tasks are stable or fail', [], planned(), {
  'start-first': ['start v2 in 1', running({}, [readOnly('db')]), home('db', 'w1'), v2(START_FIRST)],
  'not for a writer': ['prepare v2 in 1', running({}, [mount('db')]), home('db', 'w1'), v2(START_FIRST)],
  'the new task is not stable': ['', running(), v2(START_FIRST), task('app.1.b', 'w2', UNSTABLE)],
  'and the old one does not run': [
    'stop app.1',
    running(),
    task('app.1', 'w1', STARTING),
    v2(START_FIRST),
    task('app.1.b', 'w2', UNSTABLE),
  ],
  'the minimum needs the old one': [
    '',
    running(),
    v2({ ...START_FIRST, labels: { 'shoal.min-available': '1' } }),
    task(
      'app.1.b',
      'w2',
      inState(TaskState.TASK_RUNNING, { isStable: true, readiness: TaskReadiness.READINESS_SUSPENDED }),
    ),
  ],
  'the first slot is starting': ['', running(TWO), v2(TWO), replaced, task('app.1.b', 'w1', STARTING)],
  'it runs': ['prepare v2 in 2', running(TWO), v2(TWO), replaced, task('app.1.b', 'w1')],
  'it has no node': [
    /^prepare v2 in 2, ; blocked: .* node; make room/,
    running(TWO),
    v2(TWO),
    replaced,
    task('app.1.b', '', UNSCHEDULABLE),
  ],
  'and the second is starting': [
    /^; blocked/,
    running(TWO),
    task('app.2', 'w2', STARTING),
    v2(TWO),
    replaced,
    task('app.1.b', '', UNSCHEDULABLE),
  ],
  'or has none either': [
    /^start v2 in 2, stop app.2/,
    running(TWO),
    task('app.2', '', UNSCHEDULABLE),
    v2(TWO),
    replaced,
    task('app.1.b', '', UNSCHEDULABLE),
  ],
  'a crashing slot comes first': [
    'prepare v2 in 2',
    running(TWO),
    task('app.2', 'w2', { ...UNSTABLE, earlierFailures: 1 }),
    v2(TWO),
  ],
  'not one that has recovered': ['prepare v2 in 1', running(TWO), task('app.2', 'w2', { earlierFailures: 1 }), v2(TWO)],
  'nor a new one': ['prepare v2 in 1', running(TWO), task('app.2', 'w2', UNSTABLE), v2(TWO)],
  'of two outdated tasks, the running one stays': [
    'prepare v2 in 1, stop app.1',
    running(),
    task('app.1', 'w1', STARTING),
    earlier(6, task('app.1.b', 'w2')),
    v2(),
  ],
  stable: ['update completed', running(), v2(), replaced, task('app.1.b', 'w1')],
  'no replicas': ['update completed', v2({ replicas: 0 })],
  'a global service without nodes': ['update completed', v2({ ...GLOBAL, ...onlyOn('w9') })],
  'whose nodes are down': ['', v2(ON_W1), down('w1')],
  'a stopped task without a node does not block it': [
    '',
    running(NEVER),
    v2({ ...NEVER, ...update({ failureAction: UpdateFailureAction.FAILURE_CONTINUE }) }),
    replaced,
    task('app.1.b', '', { ...UNSCHEDULABLE, ...STOPPING }),
  ],
  'a failure': [PAUSES, running(), v2(), replaced, crashed],
  'within the failure ratio': [
    'prepare v2 in 1, prepare v2 in 2, stop app.1.b',
    running(TWO),
    v2({ ...TWO, ...update({ maxFailureRatio: 0.5 }) }),
    replaced,
    crashed,
  ],
  'start-first, in a slot that has given up': [
    'start v2 in 1',
    running(NEVER),
    task('app.1', 'w1', { ...FAILED, ...STOPPING }),
    v2(START_FIRST),
  ],
  'the order is now stop-first': [
    /^prepare v2 in 1, stop app.1.b/,
    running(),
    v2(),
    task('app.1.b', '', UNSCHEDULABLE),
  ],
  'and the successor is starting': ['stop app.1', running(), v2(), task('app.1.b', 'w2', STARTING)],
  'but the minimum keeps the old task': [
    '',
    running(),
    v2({ labels: { 'shoal.min-available': '1' } }),
    task('app.1.b', 'w2', STARTING),
  ],
  'the order is now start-first': [
    'start v2 in 1, stop app.1.b',
    running(),
    v2(START_FIRST),
    task('app.1.b', 'w2', PREPARED),
  ],
  'a late one under an older leader': [
    'prepare v2 in 1, stop app.1.b',
    running(),
    v2(),
    replaced,
    earlier(2, task('app.1.b', 'w1', FAILED)),
  ],
  'a rollback': [/update rolled back/, running(), v2(ROLLS_BACK), replaced, crashed],
  'to nothing': [PAUSES, v2(ROLLS_BACK), crashed],
  'to the same specification': [
    PAUSES,
    running(),
    v2(ROLLS_BACK),
    serviceFields('app', { stableSpec: serviceSpec('app'), stableSpecVersion: { index: 2 } }),
    replaced,
    crashed,
  ],
  'to removed objects': [
    /has been removed: config site, network front$/,
    running({
      networks: ['front'],
      container: { configs: [ConfigReference.create({ configId: 'a', configName: 'site' })] },
    }),
    v2(ROLLS_BACK),
    replaced,
    crashed,
  ],
})

const PAUSED = status(UpdateState.UPDATE_PAUSED)
const RAN = { container: ContainerStatus.create() }
testTable(
  'a paused update fills a slot with the last version that worked there',
  [running(), v2(), PAUSED],
  planned(),
  {
    'the old task runs': ['stop app.1.b', task('app.1.b', 'w2', STARTING)],
    'it does not yet': ['', task('app.1', 'w1', STARTING), task('app.1.b', 'w2', STARTING)],
    'a successor without a node': ['delete app.1.b', waiting],
    'the new one failed': [
      'start v1 in 1',
      replaced,
      task('app.1.b', 'w1', { ...STOPPING, ...inState(TaskState.TASK_FAILED, RAN) }),
    ],
    exited: [
      'start v1 in 1',
      replaced,
      task('app.1.b', 'w1', { ...STOPPING, ...inState(TaskState.TASK_COMPLETE, RAN) }),
    ],
    'was rejected': [
      'start v1 in 1',
      replaced,
      task('app.1.b', 'w1', { ...STOPPING, ...inState(TaskState.TASK_REJECTED, RAN) }),
    ],
    'never ran': ['start v1 in 1', replaced, task('app.1.b', 'w1', ENDED)],
    'ran until it was stopped': [
      'start v2 in 1',
      replaced,
      task('app.1.b', 'w1', { ...STOPPING, ...inState(TaskState.TASK_SHUTDOWN, RAN) }),
    ],
  },
)
testTable(
  'a resumed update replaces only the tasks that are not stable',
  [running(), app(), status(UpdateState.UPDATE_UPDATING, { isRetry: true })],
  planned(),
  {
    stable: ['update completed'],
    'not stable': ['prepare v1 in 1', task('app.1', 'w1', UNSTABLE)],
  },
)
testTable(
  'a paused update still uses what its old tasks or its rollback need',
  [running(), v2(), PAUSED],
  (tx) => findPausedUser(tx, (spec) => spec.task!.container!.image === 'v1') !== null,
  {
    'the rollback': [true, replaced],
    'a task': [true, v2(), PAUSED],
    neither: [false, replaced, task('app.1.b', 'w1'), v2(), PAUSED],
    'a paused rollback': [false, replaced, status(UpdateState.ROLLBACK_PAUSED)],
    'not paused': [false, status(UpdateState.UPDATE_COMPLETED)],
  },
)

for (const [title, meanwhile] of Object.entries({
  'is updated': app({ image: 'v3' }),
  'is being removed': serviceFields('app', { pendingDelete: true }),
  'is removed': remove('service', 'app'),
}))
  testTable(
    `a plan is not written if its service ${title} meanwhile`,
    [running(), app({ image: 'v2' })],
    planned(meanwhile),
    { 'an update': [''] },
  )
testTable('a slot that an earlier write has filled gets no second task', [app()], planned(task('app.1', 'w1')), {
  filled: [''],
})
const PREPARED_SUCCESSOR = task('app.1.next', 'w3', {
  predecessorId: 'app.1',
  desiredState: TaskState.TASK_READY,
  ...inState(TaskState.TASK_READY),
})
testTable(
  'a drain stops no task if another has failed since the plan',
  [drained('w1')],
  planned(task('app.2', 'w2', FAILED)),
  {
    'with a minimum': ['', running({ ...TWO, labels: { 'shoal.min-available': '1' } }), PREPARED_SUCCESSOR],
    without: ['stop app.1', running(TWO), PREPARED_SUCCESSOR],
  },
)
testTable(
  'scaling down forgets only the stopped slots that it removes',
  [app(), stopped('app', '1', '2')],
  (tx) => {
    planned()(tx)
    return tx.get('service', 'app')!.halt?.places
  },
  { 'one of two': [['1']], both: [undefined, app({ replicas: 0 })] },
)

testTable(
  'a task that violates a new constraint is rejected unless an update moves it',
  [running(), app(onlyOn('w2'))],
  (tx) => unfitTasks(tx.get('node', 'w1')!, tx).length,
  {
    'stop-first': [1],
    'start-first': [0, app({ ...onlyOn('w2'), ...START_FIRST })],
    'in progress': [0, status(UpdateState.UPDATE_UPDATING)],
    completed: [1, status(UpdateState.UPDATE_COMPLETED, { completedAt: minutesAgo(1) })],
    'it violates its own': [1, task('app.2', 'w1'), status(UpdateState.UPDATE_UPDATING)],
    'a minimum': [0, app({ ...onlyOn('w2'), labels: { 'shoal.min-available': '1' } })],
    'and it does not run': [
      1,
      task('app.1', 'w1', STARTING),
      app({ ...onlyOn('w2'), labels: { 'shoal.min-available': '1' } }),
    ],
    drained: [0, drained('w1')],
    stopping: [0, task('app.1', 'w1', STOPPING)],
    failed: [0, task('app.1', 'w1', FAILED)],
  },
)

const blockedBy = all(
  task(
    'app.1',
    'w1',
    inState(TaskState.TASK_RUNNING, { isStable: true, container: ContainerStatus.create({ containerId: 'old' }) }),
  ),
  task('app.1.b', 'w1', inState(TaskState.TASK_STARTING, { blockingContainerId: 'old' })),
)
testTable(
  'a start-first successor that waits for the volume of the old task has that stopped',
  [running()],
  planned(),
  {
    'it does': ['stop app.1', v2(START_FIRST), blockedBy],
    'for another container': ['', v2(START_FIRST), blockedBy, task('app.1', 'w1', UNSTABLE)],
    'not below the minimum': ['', v2({ ...START_FIRST, labels: { 'shoal.min-available': '1' } }), blockedBy],
  },
)

testTable(
  'a specification is stable when its tasks are, within the failure ratio',
  [],
  (tx) => {
    planned()(tx)
    return tx.get('service', 'app')!.stableSpec !== null
  },
  {
    all: [true, running(TWO)],
    'one of two': [false, running(TWO), task('app.2', 'w2', UNSTABLE)],
    'which is tolerated': [
      true,
      running({ ...TWO, ...update({ maxFailureRatio: 0.5 }) }),
      task('app.2', 'w2', UNSTABLE),
    ],
    'the other has no node': [true, running(TWO), task('app.2', '', UNSCHEDULABLE)],
    'none has a node': [false, running(), task('app.1', '', UNSCHEDULABLE)],
    'it has exited': [false, running(), task('app.1', 'w1', COMPLETE)],
    'as it may': [true, running(NEVER), task('app.1', 'w1', COMPLETE)],
    'it has failed': [false, running(NEVER), task('app.1', 'w1', FAILED)],
  },
)

const lateRun = (overlap: Overlap, started: number, ended: number): Change =>
  all(
    app({ ...JOB, spec: { schedule: Schedule.create({ cron: '0 * * * *', overlap }) } }),
    serviceFields('app', {
      jobStatus: JobStatus.create({
        next: minutesAgo(30),
        runs: [
          JobRun.create({ started: minutesAgo(started), ended: minutesAgo(ended), result: JobResult.RUN_COMPLETE }),
        ],
      }),
    }),
  )
testTable(
  'a run that was due half an hour ago begins only if it has waited for the last one',
  [],
  (tx) => {
    planned()(tx)
    return tx.get('service', 'app')!.jobStatus!.runs.at(-1)!.result
  },
  {
    'it has': [JobResult.RUN_UNDER_WAY, lateRun(Overlap.OVERLAP_WAIT, 90, 1)],
    'that ended before': [JobResult.RUN_MISSED, lateRun(Overlap.OVERLAP_WAIT, 90, 80)],
    'or began later': [JobResult.RUN_MISSED, lateRun(Overlap.OVERLAP_WAIT, 10, 1)],
    'it does not wait': [JobResult.RUN_MISSED, lateRun(Overlap.OVERLAP_REPLACE, 90, 1)],
  },
)

testTable(
  'a global job runs on the nodes that take tasks when it begins',
  [down('w1'), paused('w2')],
  (tx) => newIteration(tx.list('node'), tx.get('service', 'app')!.spec!, 1, tx.now).nodes!.ids,
  {
    any: [['m1', 'w3'], app({ mode: { globalJob: {} } })],
    constrained: [[], GLOBAL_JOB],
  },
)

const HOMED = [mount('db', { 'shoal.home': 'one' })]
testTable(
  "of two copies, a replica's successor takes its own, and a global task leaves the choice to the operator",
  [copy('w1', 'db'), copy('w2', 'db')],
  (tx) => {
    planned()(tx)
    return new VolumePlacement(tx).constraintOf(tx.list('task').find(({ id }) => id !== 'app.1')!).kind
  },
  {
    replicated: ['home', running({}, HOMED), task('app.1', 'w1', FAILED)],
    global: ['wait', running(ON_W1, HOMED), task('app.1', 'w1', FAILED)],
  },
)
