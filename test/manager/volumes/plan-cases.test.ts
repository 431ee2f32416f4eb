import {
  ContainerStatus,
  CopyState,
  DeploymentStep,
  MovePhase,
  StepState,
  type Task,
  TaskState,
  type TaskStatus,
  type VolumeMove,
  VolumeMoveResult,
  VolumeOrigin,
  VolumeStandby,
  VolumeTransfer,
} from '#proto'
import type { Transaction } from '../../../src/manager/store/index.js'
import { groupConstraints } from '../../../src/manager/volume-model/group-constraints.js'
import { findVolume, volumeName } from '../../../src/manager/volume-model/lookup.js'
import { VolumePlacement } from '../../../src/manager/volume-model/placement.js'
import { inheritedLocation } from '../../../src/manager/volume-model/policy.js'
import { VolumeIndex } from '../../../src/manager/volume-model/volume-index.js'
import { planVolumes } from '../../../src/manager/volumes/plan.js'
import { planStandbys } from '../../../src/manager/volumes/standby-plan.js'
import { type ServiceOptions, serviceSpec } from '../support/service-spec.js'
import {
  abandoned,
  all,
  type Change,
  cluster,
  copy,
  currentCopy,
  down,
  drained,
  earlier,
  emptyDisk,
  GIB,
  GLOBAL,
  group,
  home,
  inProgress,
  inState,
  labelled,
  minutesAgo,
  mount,
  moving,
  NOW,
  onlyOn,
  pending,
  put,
  readOnly,
  remove,
  reports,
  restoreOf,
  STANDBY,
  STOPPING,
  service,
  serviceFields,
  sized,
  standby,
  standbyReports,
  task,
  volume,
} from '../support/state.js'
import { newId, testTable } from '../support/table.js'

const ONE = { 'shoal.home': 'one' }
const CACHE = { 'shoal.home': 'none' }
const GROUP = { 'shoal.group': 'data' }
const app = (labels: Record<string, string> = {}, options: ServiceOptions = {}): Change =>
  service('app', [mount('db', labels)], options)
const afterPlan =
  (read: Change): Change =>
  (tx) => {
    all(...planVolumes(tx, NOW, newId))(tx)
    return read(tx)
  }
const homeOfDb = afterPlan((tx) => findVolume(tx, 'db')?.home)

testTable('the node of its running tasks becomes the home of a volume', [app(ONE), task('app.1', 'w1')], homeOfDb, {
  'one node': ['w1'],
  'two nodes': [undefined, task('app.2', 'w2')],
  'one is stopping': ['w1', task('app.2', 'w2', STOPPING)],
  'a global service has its own': [
    'w1',
    service('agent', [mount('db', { 'shoal.backup': '@daily' })], GLOBAL),
    task('agent.0', 'w2'),
  ],
  'now a cache': [undefined, app(CACHE)],
  removed: [undefined, serviceFields('app', { pendingDelete: true })],
})

testTable('shoal.home=none takes the home away once the data is there', [home('db', 'w1'), app(CACHE)], homeOfDb, {
  'it is': [undefined, volume('db', { origin: VolumeOrigin.ORIGIN_COPY })],
  'it has none': [undefined, emptyDisk('w1'), pending('db', VolumeOrigin.ORIGIN_EMPTY)],
  'not activated': ['w1', emptyDisk('w1'), pending('db', VolumeOrigin.ORIGIN_COPY)],
  moving: ['w1', moving('db', 'w2')],
  'with a standby': ['w1', standby()],
})

testTable(
  'a lost home passes only to a manager or a new node that has its copy',
  [earlier(30, home('db', 'w1'))],
  homeOfDb,
  {
    'a new node': ['w4', down('w1'), currentCopy('w4', 'db')],
    'an old worker': ['w1', down('w1'), currentCopy('w2', 'db')],
    'a manager': ['m1', down('w1'), currentCopy('m1', 'db')],
    'another copy': ['w1', down('w1'), copy('m1', 'db')],
    'the home is up': ['w1', currentCopy('m1', 'db')],
    moving: ['w1', down('w1'), currentCopy('m1', 'db'), moving('db', 'w2')],
  },
)

const onCopy = (copyId: string): Partial<Task> => ({ volumes: [{ name: 'db', copyId, members: [] }] })
const failedCopy = copy('w2', 'db', { id: 'old', ...sized({ mountError: 'EIO' }) })
testTable(
  'a task on an outdated copy is replaced',
  [home('db', 'w1'), app()],
  afterPlan((tx) => {
    const { replace, status } = tx.get('task', 'app.1')!
    return status!.state === TaskState.TASK_ORPHANED ? 'orphaned' : replace === null ? 'kept' : 'replaced'
  }),
  {
    current: ['kept', task('app.1', 'w1', onCopy('db-copy'))],
    outdated: ['replaced', task('app.1', 'w1', onCopy('old'))],
    'another node': ['replaced', task('app.1', 'w2')],
    'from before the home': ['kept', task('app.1', 'w1')],
    'and before a restore': ['replaced', task('app.1', 'w1'), volume('db', { origin: VolumeOrigin.ORIGIN_COPY })],
    'and before an abandon': ['replaced', task('app.1', 'w1'), volume('db', { origin: VolumeOrigin.ORIGIN_EMPTY })],
    'global, with its own': ['kept', app({}, GLOBAL), task('app.1', 'w2')],
    'global, on the former home': ['replaced', app({}, GLOBAL), task('app.1', 'w2', onCopy('old'))],
    'global, after a restore': [
      'replaced',
      app({}, GLOBAL),
      task('app.1', 'w1'),
      volume('db', { origin: VolumeOrigin.ORIGIN_COPY }),
    ],
    'on a failed disk': ['replaced', failedCopy, task('app.1', 'w2', onCopy('old'))],
    'stopping on a failed disk': ['orphaned', failedCopy, task('app.1', 'w2', { ...STOPPING, ...onCopy('old') })],
    'stopping beside one': [
      'kept',
      failedCopy,
      copy('w2', 'db', { id: 'b' }),
      task('app.1', 'w2', { ...STOPPING, ...onCopy('b') }),
    ],
  },
)

const emptyGroup = volume('data.group', { isGroup: true })
testTable(
  'a volume without data changes its group at once, and an empty group is removed',
  [],
  afterPlan((tx) =>
    tx
      .list('volume')
      .map((v) => volumeName(v) + (v.group && ` in ${v.group}`))
      .sort()
      .join(', '),
  ),
  {
    'new': ['data.group, db in data.group', app(GROUP)],
    abandoned: ['data.group, db in data.group', abandoned('db'), labelled('db', GROUP), app(GROUP)],
    'with data': ['', copy('w1', 'db'), app(GROUP)],
    'with data, before it has a home': ['db', volume('db'), copy('w1', 'db'), app(GROUP)],
    'with a home': ['db', home('db', 'w1'), volume('db', { origin: VolumeOrigin.ORIGIN_EMPTY }), app(GROUP)],
    'being restored': ['db', abandoned('db'), moving('db', 'w1', { isStaged: true }), app(GROUP)],
    'the name is taken': ['', copy('w1', 'data.group'), app(GROUP)],
    global: ['', app(GROUP, GLOBAL)],
    empty: ['', emptyGroup, copy('w1', 'data.group', { volumeId: 'other' })],
    'until its copy is retired': ['data.group', emptyGroup, currentCopy('w1', 'data.group')],
  },
)

const transfer = (nodeId: string, fields: Partial<VolumeTransfer>): Change =>
  reports(nodeId, { volumeTransfers: [VolumeTransfer.create({ copyId: 'db-moved', ...fields })] })
const copying = (fields: Partial<VolumeMove> = {}): Change =>
  moving('db', 'w2', { sourcePort: 1, needsSuitableTarget: true, ...fields })
const staged = all(
  copying({ phase: MovePhase.MOVE_SWITCHING }),
  copy('w2', 'db', { id: 'db-moved', state: CopyState.COPY_STAGED }),
)
const RESET = transfer('w2', { error: 'reset', isRetryable: true })
testTable(
  'a move proceeds, is repeated or fails',
  [home('db', 'w1'), copying()],
  afterPlan((tx) => {
    const { move, lastMove, home } = findVolume(tx, 'db')!
    return move
      ? `${move.phase === MovePhase.MOVE_COPYING ? 'copying' : 'switching'}, attempt ${move.attempt}`
      : lastMove!.error || `on ${home}`
  }),
  {
    behind: ['copying, attempt 1'],
    'caught up': ['switching, attempt 1', transfer('w2', { isCaughtUp: true })],
    staged: ['on w2', staged],
    'a task still runs': ['switching, attempt 1', staged, app(), task('app.1', 'w1')],
    'target removed': ['the target was removed from the swarm', remove('node', 'w2')],
    'target down': ['node w2 went down', down('w2')],
    'source down': ['node w1 went down', down('w1')],
    'target drained during the copy': ['copying, attempt 1', drained('w2')],
    'and at the end': [/no longer suitable/, staged, drained('w2')],
    'but it has the only data': ['on w2', staged, drained('w2'), down('w1'), app(), task('app.1', 'w1')],
    'broken connection': ['copying, attempt 2', RESET],
    'three times': ['node w2: reset (3 attempts)', RESET, copying({ attempt: 3 })],
    'in a restore': ['node w2: reset', RESET, copying({ isStaged: true })],
    'permanent error': ['node w1: EIO', transfer('w1', { error: 'EIO' })],
  },
)

const lastMove = (minutes: number, error: string): Change =>
  volume('db', { lastMove: VolumeMoveResult.create({ error, ended: minutesAgo(minutes) }) })
const failingFor = (minutes: number): Change => standby({ failingSince: minutesAgo(minutes) })
const noStandby = volume('db', { standby: null })
testTable(
  'a standby is chosen, replaced after a time, and takes over from a drained home',
  [standby(), app(STANDBY), drained('m1')],
  (tx) => {
    all(...planStandbys({ view: tx, index: new VolumeIndex(tx), now: tx.now, newId }))(tx)
    const { standby, move } = findVolume(tx, 'db')!
    return `${standby?.nodeId ?? 'none'}${standby?.failingSince ? ', failing' : ''}${move ? ', moving' : ''}`
  },
  {
    working: ['w2'],
    'fewest homes': ['w3', noStandby, home('logs', 'w2')],
    'fewest standbys': ['w3', noStandby, volume('logs', { standby: VolumeStandby.create({ nodeId: 'w2' }) })],
    'not created yet': ['none', noStandby, pending('db', VolumeOrigin.ORIGIN_EMPTY)],
    'during a move': ['none, moving', noStandby, moving('db', 'w2')],
    removed: ['none', remove('node', 'w2')],
    'on the home': ['none', standby({ nodeId: 'w1' })],
    'label removed': ['none', labelled('db', {})],
    'while the home is down': ['w2', labelled('db', {}), down('w1')],
    'or outdated': ['w2', labelled('db', {}), copy('m1', 'db', { volumeId: 'db', generation: 3 })],
    'an error': ['w2, failing', standbyReports({ error: 'EIO' })],
    'an error of the home': ['w2', standbyReports({ error: 'EIO', isHomeError: true })],
    drained: ['w2, failing', drained('w2')],
    'both down': ['w2', down('w1'), down('w2')],
    'down for 29 minutes': ['w2, failing', failingFor(29), down('w2')],
    'down for 31 minutes': ['w3', failingFor(31), down('w2')],
    'no snapshot for 2 minutes': ['w3', failingFor(2), standbyReports({ hasSnapshot: false, error: 'EIO' })],
    'but a former copy': [
      'w2, failing',
      standby({ failingSince: minutesAgo(2), formerCopyId: 'a' }),
      standbyReports({ hasSnapshot: false, error: 'EIO' }),
    ],
    'home drained': ['w2, moving', drained('w1'), lastMove(1, '')],
    'without a service': ['w2', drained('w1'), remove('service', 'app')],
    'without a snapshot': ['w2', drained('w1'), standbyReports({ hasSnapshot: false })],
    'without the image': ['w2', drained('w1'), standbyReports({ imageError: 'not found' })],
    'with an error': ['w2, failing', drained('w1'), standbyReports({ error: 'EIO' })],
    'with another size': ['w2', drained('w1'), currentCopy('w1', 'db', sized({ sizeBytes: 2 * GIB }))],
    'during a restore': ['w2', drained('w1'), inProgress('db', restoreOf('db'))],
    'soon after a failed move': ['w2', drained('w1'), lastMove(4, 'EIO')],
    'long after it': ['w2, moving', drained('w1'), lastMove(6, 'EIO')],
  },
)

const next = (fields: Partial<Task> = {}): Change =>
  task('app.1.next', '', { ...inState(TaskState.TASK_PENDING), ...fields })
const both = service('app', [mount('db', ONE), mount('logs', ONE)])
const stoppingOnHome = all(home('db', 'w1'), task('app.1', 'w1', STOPPING))
testTable(
  'a task is placed where its data is',
  [],
  (tx) => {
    const found = new VolumePlacement(tx).constraintOf(tx.get('task', 'app.1.next')!)
    if (found.kind === 'prefer') return `prefer ${found.nodes.map(({ id }) => id)}`
    return found.kind === 'wait' ? found.reason : found.kind === 'home' ? found.node.id : found.kind
  },
  {
    'no data': ['newHome', app(ONE), next()],
    abandoned: ['newHome', copy('w1', 'db'), abandoned('db'), app(), next()],
    'replicas with a backup': ['newHome', app({ 'shoal.backup': '@daily' }, { replicas: 2 }), next()],
    'NFS only': ['none', cluster({ volumeHomes: true }), copy('w1', 'db', { isExternal: true }), app(), next()],
    'NFS and a local volume': [
      'w2',
      cluster({ volumeHomes: true }),
      copy('w1', 'db', { isExternal: true }),
      copy('w2', 'db'),
      app(),
      next(),
    ],
    'a label that depends on the node': ['none', app({ 'shoal.backup': '{{.Node.ID}}' }), next()],
    'one copy': ['w2', copy('w2', 'db'), app(ONE), next({ lastNodeId: 'w1' })],
    'on a node that is down': [/is on w2, which is down/, copy('w2', 'db'), down('w2'), app(ONE), next()],
    'two copies': [/exists on w1 and w2/, copy('w1', 'db'), copy('w2', 'db'), app(ONE), next()],
    'and it ran on one': ['w2', copy('w1', 'db'), copy('w2', 'db'), app(ONE), next({ lastNodeId: 'w2' })],
    'the first of two has a home': ['w2', home('db', 'w2'), both, next()],
    'the second has one': ['w2', home('logs', 'w2'), both, next()],
    'two homes': [/is on w1, but volume logs is on w2/, home('db', 'w1'), home('logs', 'w2'), both, next()],
    'about to join a group': [/is changing its group/, app(GROUP), next()],
    'its group is being formed': [
      /is being converted/,
      emptyGroup,
      volume('db', { group: 'data.group' }),
      moving('data.group', 'w1'),
      app(GROUP),
      next(),
    ],
    'a writer is stopping': [/in use by a task that is stopping on w1/, app(), stoppingOnHome, next()],
    'it is only prepared': ['w1', app(), stoppingOnHome, next({ desiredState: TaskState.TASK_READY })],
    'it only reads': ['w1', app(), stoppingOnHome, service('app', [readOnly('db')]), next()],
    'both write only to a cache': [
      'w1',
      service('app', [readOnly('db'), mount('logs', CACHE)]),
      stoppingOnHome,
      next(),
    ],
    'a reader is stopping': ['w1', service('app', [readOnly('db'), mount('logs')]), stoppingOnHome, app(), next()],
    shared: ['w1', app({ 'shoal.writers': 'shared' }), stoppingOnHome, next()],
    'a task on another copy': [/stopping on w2/, home('db', 'w1'), app(), task('app.1', 'w2'), next()],
    'whose node is down': ['w1', home('db', 'w1'), app(), task('app.1', 'w2'), down('w2'), next()],
    'global, on the home': ['w1', home('db', 'w1'), app({}, GLOBAL), next({ nodeId: 'w1' })],
    'global, elsewhere': ['none', home('db', 'w1'), app({}, GLOBAL), next({ nodeId: 'w2' })],
    'without a home': ['prefer w2', copy('w2', 'db'), app(), next({ lastNodeId: 'w1' })],
    'its last node has one too': ['prefer w1', copy('w1', 'db'), copy('w2', 'db'), app(), next({ lastNodeId: 'w1' })],
    'none is reported yet': ['prefer w1', app(), next({ lastNodeId: 'w1' })],
    'one of two replicas': ['none', copy('w2', 'db'), app({}, { replicas: 2 }), next()],
    'a cache': ['none', copy('w2', 'db'), app(CACHE), next({ lastNodeId: 'w2' })],
  },
)

const assign = (tx: Transaction) =>
  new VolumePlacement(tx).assign(tx.get('task', 'app.1.next')!, tx.get('node', 'w1')!, newId)!
for (const [title, before, meanwhile] of [
  ['begins to switch', home('db', 'w1'), moving('db', 'w2', { phase: MovePhase.MOVE_SWITCHING })],
  ['gets another copy', home('db', 'w1'), volume('db', { copyId: 'restored' })],
  ['gets another home', home('db', 'w1'), home('db', 'w2')],
  ['gets its first home', all(), home('db', 'w2')],
  ['gets a home from another command', cluster({ volumeHomes: true }), home('db', 'w2')],
] as const)
  testTable(
    `an assignment is not written if the volume ${title} meanwhile`,
    [before, app(), next()],
    (tx) => {
      const { write } = assign(tx)
      meanwhile(tx)
      return write(tx)
    },
    { refused: [false] },
  )

testTable(
  'a task records the node on which it has left its data',
  [copy('w2', 'db')],
  (tx) => assign(tx).fields.dataLeftOn,
  {
    'it leaves': ['w2', app(), next()],
    'a second time': ['w3', app(), next({ dataLeftOn: 'w3' })],
    'it returns': ['', copy('w1', 'db'), app(), next({ dataLeftOn: 'w1' })],
    'a reader': ['', service('app', [readOnly('db')]), next()],
    'one of two replicas': ['', app({}, { replicas: 2 }), next({ lastNodeId: 'w2' })],
  },
)

const ended = (state: TaskState, fields: Partial<TaskStatus> = {}): Change =>
  task('app.1', 'w2', { lastNodeId: 'w1', ...inState(state, fields) })
const RAN = { container: ContainerStatus.create({ pid: 7 }) }
testTable(
  'a slot follows its last task that may have written',
  [app()],
  (tx) => inheritedLocation(tx.get('task', 'app.1')!).lastNodeId,
  {
    stopped: ['w2', ended(TaskState.TASK_SHUTDOWN, RAN)],
    'stopped before it started': ['w1', ended(TaskState.TASK_SHUTDOWN)],
    failed: ['w2', ended(TaskState.TASK_FAILED)],
    'failed to start': ['w1', ended(TaskState.TASK_FAILED, { message: 'starting' })],
    evicted: ['w2', ended(TaskState.TASK_REJECTED, RAN)],
    rejected: ['w1', ended(TaskState.TASK_REJECTED)],
    preparing: ['w1', ended(TaskState.TASK_PREPARING)],
  },
)

const stepFor = (labels: Record<string, string>, nodeId: string, state: StepState = StepState.STEP_PENDING): Change =>
  put(
    'deploymentStep',
    DeploymentStep.create({
      id: 'step',
      state,
      spec: serviceSpec('web', { volumes: ['logs'], volumeLabels: labels, ...onlyOn(nodeId) }),
    }),
  )
testTable(
  'the home of a new group has to suit the services that a deploy has yet to create',
  [],
  (tx) => groupConstraints(tx, new VolumeIndex(tx), 'data.group'),
  {
    'a member': [['node.id==w2'], stepFor(GROUP, 'w2')],
    'no member': [[], stepFor({}, 'w2')],
    'it fits nowhere': [[], stepFor(GROUP, 'w9')],
    skipped: [[], stepFor(GROUP, 'w2', StepState.STEP_SKIPPED)],
  },
)

const DAILY = { 'shoal.backup': '@daily' }
const SIZE = { 'shoal.size': '1G' }
testTable(
  'a volume keeps its size and its own labels, but not a schedule that an update has removed',
  [home('db', 'w1')],
  afterPlan((tx) => findVolume(tx, 'db')!.spec!.annotations!.labels),
  {
    removed: [{ a: 'b', 'shoal.backup': '' }, labelled('db', { a: 'b', ...DAILY }), app({ a: 'b', ...DAILY }), app()],
    'from another volume': [DAILY, labelled('db', DAILY), service('app', [mount('logs', DAILY)]), app()],
    'a standby is removed': [SIZE, standby(), app(STANDBY), app()],
    'it cannot be mounted': [
      SIZE,
      labelled('db', SIZE),
      currentCopy('w1', 'db', sized({ sizeBytes: 0, mountError: 'EIO' })),
    ],
    'it was never created': [
      ONE,
      labelled('db', SIZE),
      emptyDisk('w1'),
      pending('db', VolumeOrigin.ORIGIN_EMPTY),
      app(ONE),
    ],
  },
)

const queued = (name: string): Change =>
  volume(name, { queuedMove: { id: 'queued', name: 'db', target: 'w2', force: false } })
testTable(
  'a queued move is checked again when the restore has ended',
  [home('db', 'w1'), queued('db')],
  afterPlan((tx) =>
    tx
      .list('volume')
      .map((v) => (v.queuedMove ? 'queued' : v.move ? 'moving' : v.lastMove?.error || 'stays'))
      .join(', '),
  ),
  {
    'not yet': ['queued', inProgress('db', restoreOf('db'))],
    'it begins': ['moving'],
    'restored on the target': ['stays', home('db', 'w2')],
    'the target is down': ['node w2 is down', down('w2')],
    'a volume is no longer mounted with it': ['moving, stays', home('logs', 'w1'), queued('logs')],
  },
)

testTable(
  'a task is assigned the members that it mounts of each group',
  [home('db', 'w1'), group('data.group', 'w1', ['logs', 'more']), both, next()],
  (tx) => assign(tx).fields.volumes.map(({ name, members }) => [name, members]),
  {
    'beside another volume': [
      [
        ['db', []],
        ['data.group', ['logs']],
      ],
    ],
  },
)
