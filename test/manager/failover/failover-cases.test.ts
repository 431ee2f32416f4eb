import {
  FailoverRequest,
  FenceReport,
  GrantReport,
  ManagerStatus,
  Reachability,
  Schedule,
  TaskState,
  UpdateState,
  UpdateStatus,
  VolumeFailover,
  VolumeLease,
  VolumeStandby,
} from '#proto'
import { fencedTasks } from '../../../src/manager/failover/fenced-tasks.js'
import { failover } from '../../../src/manager/failover/index.js'
import { planFailover } from '../../../src/manager/failover/plan.js'
import { ServiceDraft } from '../../../src/manager/orchestrator/service-draft.js'
import { findVolume } from '../../../src/manager/volume-model/lookup.js'
import { chooseStandby } from '../../../src/manager/volume-model/standby-placement.js'
import { VolumeIndex } from '../../../src/manager/volume-model/volume-index.js'
import type { ServiceOptions } from '../support/service-spec.js'
import {
  type Change,
  down,
  drained,
  fullDisk,
  group,
  home,
  inState,
  JOB,
  labelled,
  minutesAgo,
  mount,
  node,
  onlyOn,
  remove,
  reports,
  STANDBY,
  service,
  standby,
  standbyReports,
  stopped,
  task,
  unregistered,
  volume,
} from '../support/state.js'
import { admissionOf, newId, problemsOf, testTable } from '../support/table.js'

const AUTOMATIC = { ...STANDBY, 'shoal.failover.max-loss': '1m' }
const WAIT = { ...AUTOMATIC, 'shoal.failover.after': '30s' }
const lease = (fields: Partial<VolumeLease> = {}): Change =>
  volume('db', { lease: VolumeLease.create({ id: 'lease', ...fields }) })
const fence = (fields: Partial<FenceReport> = {}): Change =>
  reports('w1', {
    volumeFences: [
      FenceReport.create({ volumeId: 'db', copyId: 'db-copy', leaseId: 'lease', epoch: 5, isReady: true, ...fields }),
    ],
  })
const grant = (fields: Partial<GrantReport> = {}): Change =>
  reports('w2', {
    volumeGrants: [
      GrantReport.create({ volumeId: 'db', leaseId: 'lease', expiredEpoch: 5, claimedEpoch: 5, ...fields }),
    ],
  })
const manager = (id: string, reachability: Reachability = Reachability.REACHABLE): Change =>
  node(id, () => ({ managerStatus: ManagerStatus.create({ reachability }) }))
const UNARMED = [standby(), labelled('db', AUTOMATIC), volume('db', { failoverEpoch: 4 }), lease(), fence()]
const arm = volume('db', { isArmed: true, failoverEpoch: 5 })
const MANUAL = lease({ request: FailoverRequest.FAILOVER_MANUAL })

const step: Change = (tx) => {
  const next = planFailover(tx, findVolume(tx, 'db')!, () => ({ id: 'new', key: '' }))
  if (!next) return 'nothing'
  if (next.action === 'promote') return next.loss.isAutomatic ? 'automatic failover' : 'manual failover'
  if (next.action === 'disarm') return `disarm: ${next.reason}`
  const { refusal, obstacle, standbyAddress, request } = next.volume.lease ?? { obstacle: 'no lease' }
  return refusal || obstacle || standbyAddress || (request ? 'request a claim' : next.action)
}

testTable('a volume is armed when its home is ready, and a failover could follow', UNARMED, step, {
  ready: ['arm'],
  'not ready': ['nothing', fence({ isReady: false })],
  'for an earlier lease': ['nothing', fence({ leaseId: 'old' })],
  'for an earlier epoch': ['nothing', fence({ epoch: 3 })],
  'for an earlier copy': ['nothing', fence({ copyId: 'old' })],
  'for another volume': ['nothing', fence({ volumeId: 'logs' })],
  'label removed': ['no lease', labelled('db', STANDBY)],
  'no standby': ['no lease', volume('db', { standby: null })],
  'no lease yet': ['update', volume('db', { lease: null })],
  'home removed': ['its home was removed from the swarm', remove('node', 'w1')],
  'standby removed': ['its standby was removed from the swarm', remove('node', 'w2')],
  'no snapshot': ['its standby has no snapshot yet', standbyReports({ hasSnapshot: false })],
  'the standby cannot grant': ['on w2: port in use', grant({ claimedEpoch: 0, error: 'port in use' })],
  'the standby is drained': [
    /could not run on the standby/,
    standby({ failingSince: minutesAgo(1) }),
    labelled('db', AUTOMATIC),
    drained('w2'),
  ],
  'one of two managers': [/lose their quorum without w1/, manager('m1'), manager('w1')],
  'one of three': ['arm', manager('m1'), manager('w1', Reachability.UNREACHABLE), manager('w3')],
  'and another is unreachable': [
    /lose their quorum without w1/,
    manager('m1'),
    manager('w1'),
    manager('w3', Reachability.UNREACHABLE),
  ],
  'a failover would need a full manager': [
    /could not commit a failover: without w1, .* full disk \(w3\)/,
    manager('m1'),
    manager('w1'),
    manager('w3'),
    fullDisk('w3'),
  ],
  'only a disarm would need it': ['arm', manager('m1'), manager('w2'), manager('w3'), fullDisk('w3')],
  'the full manager is the home': ['arm', manager('m1'), manager('w1'), manager('w3'), fullDisk('w1')],
  'the only manager is full': [/could not commit a failover/, manager('m1'), fullDisk('m1')],
  'one of five is full': ['arm', ...['m1', 'm2', 'm3', 'm4', 'w1'].map((id) => manager(id)), fullDisk('m2')],
  'an expired lease': ['arm', grant({ expiredEpoch: 4, claimedEpoch: 4 })],
})

testTable('an armed volume fails over when the standby has claimed its present lease', [...UNARMED, arm], step, {
  renewed: ['nothing'],
  expired: ['request a claim', grant({ claimedEpoch: 0 })],
  claimed: ['automatic failover', grant()],
  'another lease': ['nothing', grant({ leaseId: 'old' })],
  'another volume': ['nothing', grant({ volumeId: 'logs' })],
  'an earlier epoch': ['nothing', grant({ expiredEpoch: 4, claimedEpoch: 4 })],
  'a later epoch': ['disarm: the standby has a later epoch', grant({ claimedEpoch: 6 })],
  'an impossible epoch': ['nothing', fence({ epoch: 2 ** 31 })],
  'the home is ahead': ['disarm: the home has another epoch', fence({ epoch: 6 })],
  'the home asks for a disarm': ['disarm: no renewal', grant(), fence({ obstacle: 'no renewal' })],
  'label removed': [/max-loss was removed/, labelled('db', STANDBY)],
  'too much loss': ['too old', grant({ refusal: 'too old' })],
  'an error': ['on w2: EIO', grant({ error: 'EIO' })],
  'no snapshot': ['its standby has no complete snapshot', grant(), standbyReports({ hasSnapshot: false })],
  'drained standby': [/could not run on w2: w2 takes no tasks/, grant(), drained('w2')],
  'which an operator accepts': ['manual failover', grant(), drained('w2'), MANUAL],
  'but not one that is down': [/the node is down/, grant(), down('w2'), MANUAL],
  'a new address': ['10.0.0.2', reports('w2', { dataPathAddress: '10.0.0.2' })],
  'an invalid address': ['nothing', reports('w2', { dataPathAddress: 'w2' })],
})

testTable('a volume that does not or would not fail over is a problem', UNARMED, problemsOf(failover.problems), {
  'about to be armed': [''],
  'an obstacle': [/^failover_unarmed db: .*: no quorum; it needs a quorum/, lease({ obstacle: 'no quorum' })],
  'on the home': [/^failover_unarmed db: .*: no nft/, fence({ obstacle: 'no nft' })],
  'a failing standby': [
    /wait until the standby is replaced/,
    standby({ failingSince: minutesAgo(1) }),
    labelled('db', AUTOMATIC),
    lease({ obstacle: 'drained' }),
  ],
  'still armed': ['', arm, lease({ obstacle: 'no quorum' })],
  'label removed': ['', labelled('db', STANDBY), lease({ obstacle: 'removed' })],
  'still copying': ['', down('w1'), standbyReports({ hasSnapshot: false }), lease({ obstacle: 'no snapshot' })],
  'home down': [/^failover_refused db: .* it was not armed/, down('w1')],
  'home down, armed': ['', arm, down('w1')],
  refused: [/^failover_refused db: .* too old/, arm, lease({ refusal: 'too old' })],
  'a wait': ['', labelled('db', WAIT)],
})

const app = (labels: Record<string, string>, options: ServiceOptions = {}): Change =>
  service('app', [mount('db', labels)], options)
const ON_HOST = { networks: ['host'] }
testTable(
  'automatic failover needs tasks that can be fenced, and nodes that know its labels',
  [],
  admissionOf(failover, 'app'),
  {
    both: ['', app(WAIT)],
    'host network': [/can be fenced, and service app/, app(AUTOMATIC, ON_HOST)],
    'of another service': [/can be fenced, and service web/, service('web', [mount('db')], ON_HOST), app(AUTOMATIC)],
    'another service has the label': [
      /can be fenced, and service app/,
      service('web', [mount('db', AUTOMATIC)]),
      app({}, ON_HOST),
    ],
    'a node is joining': ['', unregistered('w4'), app(WAIT)],
  },
)
testTable(
  'a rollback is not refused for the fences of a volume that does not exist',
  [],
  admissionOf(failover, 'app', true),
  {
    'host network': ['', app(AUTOMATIC, ON_HOST)],
  },
)

const failedOver = (fields: Partial<VolumeFailover> = {}): Change =>
  volume('db', { lastFailover: VolumeFailover.create({ isAutomatic: true, copyId: 'db-copy', ...fields }) })
testTable(
  'only an automatic failover has fenced the tasks on the former home',
  [home('db', 'w2'), app({}), task('app.1', 'w1'), task('app.1.next', 'w2')],
  (tx) => fencedTasks(tx).map(({ id }) => id),
  {
    automatic: [['app.1'], failedOver()],
    manual: [[], failedOver({ isAutomatic: false })],
    'moved since': [[], failedOver({ copyId: 'old' })],
    down: [[], failedOver(), down('w1')],
  },
)

const importer = (options: ServiceOptions = {}): Change =>
  service('import', [mount('db')], { ...onlyOn('w1'), ...options })
const PINNED = /service import cannot run there/

testTable('only the tasks that must run can prevent a failover', [...UNARMED, arm, app(AUTOMATIC), grant()], step, {
  'a service': [PINNED, importer()],
  'a stopped service': ['automatic failover', importer(), stopped('import')],
  'its only slot is stopped': ['automatic failover', importer(), stopped('import', '1')],
  'one of two slots is stopped': [PINNED, importer({ replicas: 2 }), stopped('import', '1')],
  'no replicas': ['automatic failover', importer({ replicas: 0 })],
  'a running job': [PINNED, importer(JOB), task('import.0', 'w1')],
  'a finished job': ['automatic failover', importer(JOB), task('import.0', 'w1', inState(TaskState.TASK_COMPLETE))],
  'a finished job with a second volume': ['automatic failover', service('import', [mount('db'), mount('dump')], JOB)],
  'a scheduled job': [PINNED, importer({ ...JOB, spec: { schedule: Schedule.create() } })],
})

testTable(
  'a standby that also suits the stopped services is preferred',
  [standby(), volume('db', { standby: null })],
  (tx) => chooseStandby(tx, new VolumeIndex(tx), findVolume(tx, 'db')!).node?.id ?? 'none',
  {
    'one suits all': ['w3', app(STANDBY), importer(onlyOn('w3')), stopped('import')],
    'none suits all': ['w2', app(STANDBY, onlyOn('w2')), importer(), stopped('import')],
    'all are stopped': ['none', importer(), stopped('import')],
  },
)

const GROUP = { 'shoal.group': 'data' }
const PROTECTED_GROUP = [
  group('data.group', 'w1', ['db', 'files']),
  labelled('data.group', { ...GROUP, ...AUTOMATIC }),
  volume('data.group', { standby: VolumeStandby.create({ nodeId: 'w2' }) }),
  app({ ...GROUP, ...AUTOMATIC }),
]
for (const isRollback of [false, true])
  testTable(
    `${isRollback ? 'a rollback' : 'an update'} is checked against the labels that the volume will have`,
    [],
    admissionOf(failover, 'app', isRollback),
    {
      'no mount names the group': [
        /^refused: volume data.group: .* keeps that label/,
        ...PROTECTED_GROUP,
        app({}, ON_HOST),
      ],
      'the tasks can be fenced': ['', ...PROTECTED_GROUP, app({})],
      'the member has not left yet': [/^refused/, ...PROTECTED_GROUP, app({ 'shoal.group': 'none' }, ON_HOST)],
      'the group loses the label': ['', ...PROTECTED_GROUP, app({ ...GROUP, ...STANDBY }, ON_HOST)],
      'another member keeps it': [
        /^refused/,
        ...PROTECTED_GROUP,
        service('web', [mount('files', { ...GROUP, ...AUTOMATIC })]),
        app({ ...GROUP, ...STANDBY }, ON_HOST),
      ],
      'a single volume loses the label': ['', ...UNARMED, app(AUTOMATIC), app({}, ON_HOST)],
      'it has the label from a removed service': [
        /^refused: volume db: .* keeps that label/,
        ...UNARMED,
        app({}, ON_HOST),
      ],
      'the label returns': [
        /^refused: .* service web/,
        home('db', 'w1'),
        service('web', [mount('db')], ON_HOST),
        app(AUTOMATIC),
      ],
    },
  )

testTable(
  'an automatic rollback is checked against the labels that the volume will have',
  [app({}, ON_HOST)],
  (tx) => {
    const failed = tx.get('service', 'app')!
    const updateStatus = UpdateStatus.create({ state: UpdateState.ROLLBACK_STARTED })
    const draft = new ServiceDraft(failed, tx.cluster(), tx.now, tx, newId)
    return draft.rollbackObstacle({ ...failed, spec: failed.previousSpec, previousSpec: null, updateStatus })
  },
  {
    'a group keeps the label': [/conflicts with volume data.group/, ...PROTECTED_GROUP, task('app.1', 'w1')],
    'a single volume loses it': [null, ...UNARMED, app(AUTOMATIC), task('app.1', 'w1')],
  },
)
