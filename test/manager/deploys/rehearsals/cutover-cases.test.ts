// Each condition that a cutover waits for, with two gateways, two domains, two replicas and two volumes (docs/internals/rehearsals.md).
import * as proto from '#proto'
import { CutoverState, PhaseState, StepAction, StepState } from '#proto'
import { STACK_LABEL } from '../../../../src/common/index.js'
import { NO_VERSION } from '../../../../src/common/rules/source-label.js'
import { withPhase } from '../../../../src/manager/deploys/projects/phases.js'
import { advanceCutover, beginCutover, stepsToRepeat } from '../../../../src/manager/deploys/rehearsals/cutover.js'
import {
  beginRestore,
  isRestorable,
  requireNoCutover,
} from '../../../../src/manager/deploys/rehearsals/cutover-restore.js'
import { lostWriter } from '../../../../src/manager/deploys/rehearsals/lost-writers.js'
import { withRehearsal } from '../../../../src/manager/deploys/rehearsals/rehearsal-result.js'
import { closeRoutes } from '../../../../src/manager/gateway/closures.js'
import type { Transaction } from '../../../../src/manager/store/index.js'
import { findPoint, VolumeIndex } from '../../../../src/manager/volume-model/index.js'
import { pointProblems } from '../../../../src/manager/volumes/point-problems.js'
import { bind, domain, gateways, member, network } from '../../support/project.js'
import { type ServiceOptions, serviceSpec } from '../../support/service-spec.js'
import * as s from '../../support/state.js'
import { all, type Change, minutesAgo, mount, put } from '../../support/state.js'
import { type Cases, newId, testTable } from '../../support/table.js'

const LABELS = { [STACK_LABEL]: 'shop', 'shoal.size': '1G', 'shoal.restore-points': '1d' }
const HOMES = { db: 'w1', files: 'w2' } as const
const VOLUMES = ['db', 'files'] as const
type Name = (typeof VOLUMES)[number]

function cutover(state: CutoverState, fields: Partial<proto.Cutover> = {}, running = ''): Change {
  const volumes = VOLUMES.map((name) => ({ name, copyId: `${name}-copy` }))
  const rehearsal = proto.Rehearsal.create({
    cutover: proto.Cutover.create({ id: 'point', state, volumes, since: minutesAgo(0), ...fields }),
  })
  const phases = ['stop', 'services', 'check', 'release'].map((name) =>
    proto.DeploymentPhase.create({
      name,
      state: name === running ? PhaseState.PHASE_RUNNING : PhaseState.PHASE_PENDING,
    }),
  )
  return put('deployment', proto.Deployment.create({ id: 'd', stack: 'shop', isCurrent: true }), () => ({
    project: proto.ProjectDeployment.create({ rehearsal, phases }),
  }))
}

const SHOP = [
  ...VOLUMES.flatMap((name) => [
    s.home(name, HOMES[name]),
    s.currentCopy(HOMES[name], name, s.sized()),
    s.labelled(name, LABELS),
  ]),
  network('shop_default'),
  member('shop_db', [mount('db')]),
  member('shop_web', [mount('files')], { replicas: 2, labels: { 'shoal.domain': 'a.example:80,b.example:80' } }),
  s.service('blog_web'),
  gateways(),
  domain('a.example', { serviceId: 'shop_web' }),
  domain('b.example', { serviceId: 'blog_web' }, { serviceId: 'shop_web', path: '/shop' }),
]
const deploymentOf = (tx: Transaction): proto.Deployment => tx.get('deployment', 'd')!

/** The cutover's state after one step, with the messages of failed phases and the reason why the data was not restored. */
function advance(tx: Transaction): string {
  const { phases, rehearsal } = advanceCutover(tx, deploymentOf(tx), newId).project!
  const state = Object.entries(CutoverState).find(([, value]) => value === rehearsal!.cutover!.state)![0]
  const failures = phases.filter((phase) => phase.state === PhaseState.PHASE_FAILED).map(({ message }) => message)
  return [
    state.replace('CUTOVER_', '').toLowerCase(),
    ...failures,
    rehearsal!.restoreObstacle,
    rehearsal!.cutover!.restoreError,
  ]
    .filter(Boolean)
    .join(': ')
}

const closures = (tx: Transaction): string[] =>
  tx
    .list('domain')
    .flatMap(({ id, routes }) =>
      routes.flatMap(({ path, closure }) => (closure ? `${id}${path} ${closure.holdLimitMs}` : [])),
    )

testTable(
  'a cutover begins by closing each route of its stack, unless it could not restore the data',
  [...SHOP, cutover(CutoverState.CUTOVER_RELEASED, {}, 'stop')],
  (tx) => {
    beginCutover(tx, deploymentOf(tx), 'point')
    return [...deploymentOf(tx).project!.rehearsal!.cutover!.volumes.map(({ name }) => name), ...closures(tx)].join()
  },
  {
    closed: ['db,files,a.example 60000,b.example/shop 60000'],
    'a route has its own hold': [
      'db,files,a.example 5000,b.example/shop 60000',
      domain('a.example', { serviceId: 'shop_web', holdLimitMs: 5000 }),
    ],
    'the hold is turned off': [
      'db,files,a.example 0,b.example/shop 0',
      member('shop_web', [mount('files')], { labels: { 'shoal.domain': 'a.example:80', 'shoal.domain.hold': 'none' } }),
    ],
    'another stack has joined its network': [
      /^refused: .*any more, since service blog_web shares/,
      s.service('blog_web', [], { networks: ['shop_default'] }),
    ],
    'the second gateway fails': [/^refused: .*the gateway on w3 cannot be told/, gateways({}, { error: 'no haproxy' })],
    'the second gateway is down': [/^refused: .*the gateway on w3 cannot be told/, s.down('w3')],
    'the second volume is moving': [/^refused: .*files/, s.moving('files', 'w3')],
    'the home of the second volume is down': [/^refused: .*w2/, s.down('w2')],
  },
)

/** The deployment gets this step as its next one. */
const withStep =
  (name: string, action: StepAction, state: StepState, options: ServiceOptions = {}): Change =>
  (tx) => {
    const deployment = deploymentOf(tx)
    const spec = action === StepAction.STEP_REMOVE ? null : serviceSpec(name, { networks: ['none'], ...options })
    tx.create(
      'deploymentStep',
      proto.DeploymentStep.create({ id: `d/${deployment.stepCount}`, name, action, state, spec }),
    )
    tx.update('deployment', { ...deployment, stepCount: deployment.stepCount + 1 })
  }
const adding = (...mounts: proto.Mount[]): Change =>
  withStep('shop_new', StepAction.STEP_CREATE, StepState.STEP_PENDING, { container: { mounts } })
const LOGS = all(s.home('logs', 'w1'), s.currentCopy('w1', 'logs', s.sized()), s.labelled('logs', LABELS))
const NFS = { volumeDriver: { name: 'local', options: { type: 'nfs', device: ':/media' } } }
testTable(
  'a cutover restores each volume of its stack that either revision writes, and names the others',
  [...SHOP, cutover(CutoverState.CUTOVER_RELEASED, {}, 'stop')],
  (tx) => {
    beginCutover(tx, deploymentOf(tx), 'point')
    const { volumes, unrestoredVolumes } = deploymentOf(tx).project!.rehearsal!.cutover!
    return [...volumes.map(({ name }) => name), ...unrestoredVolumes.map((name) => `not ${name}`)].join(', ')
  },
  {
    'no service mounts a third': ['db, files', LOGS],
    'the new revision only reads it': ['db, files', LOGS, adding(s.readOnly('logs'))],
    'it writes it': ['db, files, logs', LOGS, adding(mount('logs'))],
    'that volume has no data yet': ['db, files, not logs', s.labelled('logs', LABELS), adding(mount('logs'))],
    'it writes a volume on NFS': ['db, files, not media', adding(mount('media', {}, NFS))],
    'it only reads that, and writes a path': [
      'db, files',
      adding(mount('media', {}, { ...NFS, readonly: true }), bind('/run/app', { readonly: false })),
    ],
    'a stack without a domain needs no gateway': ['db, files', member('shop_web', [mount('files')]), s.down('w3')],
    'the new revision is on an unknown network': [
      /^refused: .*shop_new is on the network lan/,
      withStep('shop_new', StepAction.STEP_CREATE, StepState.STEP_PENDING, { networks: ['lan'] }),
    ],
    "another stack's service on the data is stopped": [
      'db, files',
      all(s.service('blog_web', [mount('files')]), s.stopped('blog_web')),
    ],
  },
)

const CLOSED = { closureIds: ['d'] }
const DRAINED = { ...CLOSED, drainedHoldIds: ['d'] }
const closingSince = (seconds: number): Change =>
  cutover(CutoverState.CUTOVER_CLOSING, { since: minutesAgo(seconds / 60) })
testTable('no task stops before each gateway has closed the routes', [...SHOP, closingSince(0), closeRoutes], advance, {
  'both are drained': ['stopping', gateways(DRAINED)],
  'the second has not confirmed': ['closing', gateways(DRAINED, {}), closingSince(20)],
  'the second has confirmed another cutover': [
    'closing',
    gateways(DRAINED, { closureIds: ['other'] }),
    closingSince(20),
  ],
  'the second never confirms': [
    /^closing: the gateway on w3 has not confirmed.*No service and no data was changed/s,
    gateways(DRAINED, {}),
    closingSince(31),
  ],
  'a node that is no longer selected still has a gateway': [
    'closing',
    gateways(DRAINED),
    s.reports('w1', { gateway: proto.GatewayStatus.create() }),
  ],
  'both have confirmed after the timeout': ['stopping', gateways(DRAINED), closingSince(31)],
  "only another stack's routes are closed": [
    'stopping',
    s.remove('domain', 'a.example'),
    domain('b.example', { serviceId: 'blog_web', closure: { id: 'other', holdLimitMs: 0 } }),
  ],
  'the second still has a request': ['closing', gateways(DRAINED, CLOSED)],
  'that request takes long': ['stopping', gateways(DRAINED, CLOSED), closingSince(11)],
})

testTable(
  'the routes open again after the cutover',
  [...SHOP, closingSince(0), closeRoutes],
  (tx) => {
    closeRoutes(tx)
    return closures(tx)
  },
  {
    'it is released': [[], cutover(CutoverState.CUTOVER_RELEASED)],
    "a route's service was removed": [[], s.remove('service', 'shop_web')],
  },
)

const stopping = (fields: Partial<proto.Cutover> = {}): Change => cutover(CutoverState.CUTOVER_STOPPING, fields)
const ENDED = [
  s.task('shop_db.1', 'w1', s.ENDED),
  s.task('shop_web.1', 'w2', s.ENDED),
  s.task('shop_web.2', 'w2', s.ENDED),
]
const SECOND_STOPS = s.task('shop_web.2', 'w2', { ...s.STOPPING, ...s.inState(proto.TaskState.TASK_RUNNING) })
const replaced = (name: Name): Change =>
  all(s.volume(name, { copyId: 'other' }), s.currentCopy(HOMES[name], name, { id: 'other' }))
const failedOver = (name: Name): Change =>
  all(replaced(name), s.volume(name, { lastFailover: proto.VolumeFailover.create({ copyId: 'other' }) }))
const HOME_FAILED = /^stopping: the home of the stack's data has failed/

testTable(
  'the restore point of each volume is taken only after each writer has stopped',
  [...SHOP, ...ENDED, stopping()],
  (tx) =>
    [
      advance(tx),
      ...tx
        .list('volume')
        .flatMap(({ id, pointRequests, cutover }) =>
          pointRequests.length > 0 && cutover?.isCommitted === false ? id : [],
        ),
    ].join(' '),
  {
    'all have stopped': ['taking_point db files'],
    "another stack's task runs": ['taking_point db files', s.task('blog_web.1', 'w3')],
    'the second replica still runs': ['stopping', SECOND_STOPS],
    'it never stops': [
      /^stopping: timeout: a task of shop_web has not stopped/,
      SECOND_STOPS,
      stopping({ since: minutesAgo(11) }),
    ],
    'a service outside all stacks still writes': [
      'stopping',
      s.service('report', [mount('files')]),
      s.task('report.1', 'w2'),
    ],
    'the second home is down': [HOME_FAILED, s.down('w2')],
    'the second volume has failed over': [HOME_FAILED, failedOver('files')],
    'a repeated update goes on with the new copy': [
      'taking_point db files',
      failedOver('files'),
      stopping({ isRepeated: true }),
    ],
    'a repeated update waits for a writer': [
      'stopping',
      SECOND_STOPS,
      stopping({ isRepeated: true, since: minutesAgo(11) }),
    ],
    'a repeated update waits for the second home': ['stopping', s.down('w2'), stopping({ isRepeated: true })],
  },
)

const revision = (number: number): Change =>
  put('stackRevision', proto.StackRevision.create({ id: `revision-${number}`, stack: 'shop', number }))
testTable(
  'a restore point names the revision that has written its data, and the members of its group',
  [...SHOP, ...ENDED, stopping(), revision(1), revision(2), s.group('files', 'w2', ['a', 'b'])],
  (tx) => {
    advanceCutover(tx, { ...deploymentOf(tx), baseRevision: 2 }, newId)
    return VOLUMES.flatMap((name) => tx.get('volume', name)!.pointRequests).map((r) => [r.revisionId, ...r.members])
  },
  { 'a volume and a group': [[['revision-2'], ['revision-2', 'a', 'b']]] },
)

const points = (name: Name, ...ids: string[]): Change =>
  s.reports(HOMES[name], {
    restorePoints: [
      proto.RestorePointReport.create({
        copyId: `${name}-copy`,
        points: ids.map((id) => proto.RestorePoint.create({ id })),
      }),
    ],
  })
const UNREPORTED = s.reports('w2', { restorePoints: [] })
const POINTS = VOLUMES.map((name) => points(name, 'point'))
testTable(
  'no service is updated before each volume has its point',
  [...SHOP, ...POINTS, cutover(CutoverState.CUTOVER_TAKING_POINT)],
  advance,
  {
    'both have it': ['updating'],
    'the second is still taking it': [
      'taking_point',
      points('files'),
      s.volume('files', { pointRequests: [proto.RestorePointRequest.create({ id: 'point' })] }),
    ],
    'it is taking only another one': [
      /^taking_point: volume files got no restore point/,
      points('files'),
      s.volume('files', { pointRequests: [proto.RestorePointRequest.create({ id: 'other' })] }),
    ],
    'a repeated update cannot be undone, so it needs none': [
      'updating',
      points('files'),
      cutover(CutoverState.CUTOVER_TAKING_POINT, { isRepeated: true }),
    ],
    'the second home has restarted, and has not read its points': ['taking_point', UNREPORTED],
    'it never reports them': [
      /^taking_point: volume files got no restore point/,
      UNREPORTED,
      cutover(CutoverState.CUTOVER_TAKING_POINT, { since: minutesAgo(2) }),
    ],
    'the second has only another one': [/^taking_point: volume files got no restore point/, points('files', 'earlier')],
  },
)

const updating = (running: string, fields: Partial<proto.Cutover> = {}): Change =>
  cutover(CutoverState.CUTOVER_UPDATING, fields, running)
testTable(
  'the standbys get the new data only if the checks have passed on it',
  SHOP,
  (tx) => [advance(tx), ...tx.list('volume').flatMap(({ id, cutover }) => (cutover?.isCommitted ? id : []))].join(' '),
  {
    'nothing has interrupted the update': ['syncing db files', updating('release')],
    'the second volume has failed over': ['updating', updating('release'), failedOver('files')],
    'it was cancelled': ['updating', updating('release', { isForced: true })],
  },
)

/** Gives both volumes a standby on w3. The standby of the first has the new data. */
const standbys = (second: Partial<proto.StandbyStatus>): Change =>
  all(
    ...VOLUMES.map((name) =>
      s.volume(name, { standby: proto.VolumeStandby.create({ nodeId: 'w3', copyId: `${name}-standby` }) }),
    ),
    s.reports('w3', {
      volumeStandbys: [
        proto.StandbyStatus.create({ copyId: 'db-standby', hasSnapshot: true, cutoverId: 'point' }),
        proto.StandbyStatus.create({ copyId: 'files-standby', hasSnapshot: true, ...second }),
      ],
    }),
  )
const syncing = (fields: Partial<proto.Cutover> = {}): Change =>
  cutover(CutoverState.CUTOVER_SYNCING, fields, 'release')
const LATE = syncing({ since: minutesAgo(1) })
testTable(
  'the routes open only when no automatic failover could bring back the earlier data',
  [...SHOP, syncing()],
  advance,
  {
    'no standby': ['released'],
    'both standbys have the new data': ['released', standbys({ cutoverId: 'point' })],
    'the second has no data at all': ['released', standbys({ hasSnapshot: false })],
    'the second is behind': ['syncing', standbys({ cutoverId: 'earlier' })],
    'it is slow': ['released', standbys({}), LATE],
    'its node is down': ['released', standbys({}), s.down('w3')],
    'it has just failed': ['syncing', standbys({ error: 'no space' })],
    'it keeps failing': ['released', standbys({ error: 'no space' }), LATE],
    'its node stays down': ['released', standbys({}), s.down('w3'), LATE],
    'its home is down too': ['syncing', standbys({ error: 'no space' }), s.down('w2'), LATE],
    'a forced cancel': ['released', standbys({}), syncing({ isForced: true })],
    'a forced cancel while its home is down': ['syncing', standbys({}), s.down('w2'), syncing({ isForced: true })],
    'the second volume has failed over': [/^stopping: it had failed over/, failedOver('files')],
  },
)

const { STEP_KEEP, STEP_CREATE, STEP_REMOVE } = StepAction
const STEPS = all(
  withStep('shop_db', STEP_KEEP, StepState.STEP_APPLIED),
  withStep('shop_check', STEP_KEEP, StepState.STEP_APPLIED, s.JOB),
  withStep('shop_migrate', STEP_CREATE, StepState.STEP_APPLIED, s.JOB),
  withStep('shop_web', STEP_CREATE, StepState.STEP_APPLIED),
  withStep('shop_former', STEP_REMOVE, StepState.STEP_APPLIED),
  withStep('shop_reset', STEP_CREATE, StepState.STEP_PENDING),
)
testTable(
  'after a failover, the migration runs again before the routes open',
  SHOP,
  (tx) => [
    ...stepsToRepeat(tx, deploymentOf(tx)).map(
      ({ name, action, isForced }) =>
        `${isForced ? 'run' : action === StepAction.STEP_UPDATE ? 'update' : 'keep'} ${name}`,
    ),
    advance(tx),
  ],
  {
    'the second volume has failed over': [
      ['keep shop_db', 'keep shop_check', 'run shop_migrate', 'update shop_web', 'syncing'],
      all(syncing(), STEPS, failedOver('files')),
    ],
    'none has': [['released'], syncing(), STEPS],
    'the checks have not passed yet': [['updating'], updating('release'), STEPS, failedOver('files')],
  },
)

testTable(
  'a failure restores the data only until the checks have passed',
  SHOP,
  (tx) => isRestorable(deploymentOf(tx)),
  {
    'before the point': [false, stopping()],
    'during the update': [true, updating('services')],
    'after the checks': [false, syncing()],
  },
)

const withNewFiles = (name: Name, previousVersion: string): Change =>
  all(s.volume(name, { source: proto.VolumeSource.create({ version: 'new' }) }), (tx) => {
    const path = proto.DeploymentPath.create({ volume: name, version: 'new', previousVersion })
    tx.update('deployment', { ...deploymentOf(tx), paths: [...deploymentOf(tx).paths, path] })
  })
testTable(
  "an undo takes back the project's new files, and blames the revision only if no home has failed",
  [...SHOP, updating('services')],
  (tx) => {
    const { project } = beginRestore(tx, deploymentOf(tx), { error: 'status 1', isInterrupted: false })
    return [
      project!.rehearsal!.isInterrupted ? 'interrupted' : 'the revision has failed',
      ...tx.list('volume').flatMap(({ id, source }) => (source ? `${id} gets the version ${source.version}` : [])),
    ]
  },
  {
    'an earlier failure of the cluster is remembered': [
      ['interrupted'],
      (tx) => tx.update('deployment', withRehearsal(deploymentOf(tx), { isInterrupted: true })),
    ],
    'both homes work': [['the revision has failed']],
    'the second is down': [['interrupted'], s.down('w2')],
    'both volumes have got new files': [
      ['the revision has failed', 'db gets the version old', `files gets the version ${NO_VERSION}`],
      all(withNewFiles('db', 'old'), withNewFiles('files', '')),
    ],
  },
)

const restoring = (fields: Partial<proto.Cutover> = {}): Change => cutover(CutoverState.CUTOVER_RESTORING, fields)
const restored = (name: Name, { id = 'point', isApplied = true, error = '' } = {}): Change =>
  s.volume(name, {
    pointRestore: proto.PointRestore.create({
      id: 'move',
      copyId: `${name}-copy`,
      isApplied,
      error,
      point: proto.PointSource.create({ id }),
    }),
  })
const BOTH = [restored('db'), restored('files')]
testTable(
  'the earlier revision starts only when each volume is restored, or an operator has replaced or accepted its data',
  [...SHOP, ...ENDED, ...POINTS, restoring()],
  (tx) =>
    [advance(tx), ...tx.list('volume').flatMap(({ id, move }) => (move?.point?.id === 'point' ? id : []))].join(' '),
  {
    'it begins for both': ['restoring db files'],
    'the second replica still runs': ['restoring', SECOND_STOPS],
    'both are restored': ['rolling_back', ...BOTH],
    'only the first is': ['restoring files', restored('db')],
    'the second was restored to another point': [
      'restoring files',
      restored('db'),
      restored('files', { id: 'earlier' }),
    ],
    'its home has yet to confirm': ['restoring', restored('db'), restored('files', { isApplied: false })],
    'its restore has failed': [
      'restoring files',
      restored('db'),
      restored('files', { isApplied: false, error: 'EIO' }),
    ],
    'it keeps failing': [
      /^restoring: the restore of volume files has failed: EIO/,
      restored('db'),
      restored('files', { isApplied: false, error: 'EIO' }),
      restoring({ restoreId: 'move', restoreAttempts: 5 }),
    ],
    'it is moving': ['restoring', restored('db'), s.moving('files', 'w3')],
    'its home is down': ['restoring', restored('db'), s.down('w2')],
    'its standby has taken over with the earlier data': ['rolling_back', restored('db'), failedOver('files')],
    'it was replaced': ['rolling_back: volume files was replaced during the deploy', restored('db'), replaced('files')],
    'it was replaced, and its home is down': [
      'rolling_back: volume files was replaced during the deploy',
      all(restored('db'), replaced('files'), s.down('w2')),
    ],
    'it has lost its point, so neither is restored': [
      'restoring: volume files has lost its restore point',
      points('files', 'earlier'),
    ],
    'its home has not reported its points yet': ['restoring', restored('db'), UNREPORTED],
    'it was replaced, and the first still has to be restored': ['restoring db', replaced('files')],
    'a backup replaces the data that has lost its point': [
      'rolling_back: volume files was replaced during the deploy',
      all(restored('db'), replaced('files'), restoring({ restoreError: 'lost' })),
    ],
    'a rollback keeps the data that has lost its point': [
      'rolling_back: volume files has lost its restore point',
      all(restored('db'), points('files'), restoring({ keepsData: true })),
    ],
    'a rollback keeps the data whose home is down': [
      'rolling_back: w2 was not available',
      all(restored('db'), s.down('w2'), restoring({ keepsData: true })),
    ],
    'a forced cancel does not': [
      'restoring: volume files has lost its restore point',
      all(restored('db'), points('files'), restoring({ isForced: true })),
    ],
  },
)

const UNDO = /^refused: a rehearsed deploy is updating stack shop.*undo it with `shoal stack cancel shop`/
const FORCE = /^refused: a rehearsed deploy is updating stack shop.*`shoal stack cancel --force shop`/
const supersedes: Cases = {
  'before the point': [undefined, stopping()],
  'while the point is taken': [undefined, cutover(CutoverState.CUTOVER_TAKING_POINT)],
  'during the update': [UNDO, updating('services')],
  'during the restore': [FORCE, restoring(), ...POINTS],
  'the restore waits for a home': [
    /^refused: stack shop is closed until.*--keep-data shop/,
    restoring(),
    ...POINTS,
    s.down('w2'),
  ],
  'before a repeated update': [FORCE, stopping({ isRepeated: true })],
  'after the release': [undefined, cutover(CutoverState.CUTOVER_RELEASED)],
}
testTable(
  'no deploy supersedes a cutover whose revision may have run on the data',
  SHOP,
  (tx) => requireNoCutover(tx, 'shop'),
  supersedes,
)

const endedBy = (endReason: proto.TaskEndReason): Partial<proto.Task> => ({
  status: proto.TaskStatus.create({ state: proto.TaskState.TASK_FAILED, endReason }),
})
const HOST_DOWN = endedBy(proto.TaskEndReason.END_HOST_DOWN)
testTable(
  'an update is undone if a task that can write the data is lost with its host',
  [...SHOP, member('shop_cache', []), member('shop_migrate', [], s.JOB), updating('services')],
  (tx) => lostWriter(tx, deploymentOf(tx))?.serviceId,
  {
    'the database runs': [undefined, s.task('shop_db.1', 'w1')],
    'it has exited': [undefined, s.task('shop_db.1', 'w1', endedBy(proto.TaskEndReason.END_EXITED))],
    'its host went down': ['shop_db', s.task('shop_db.1', 'w1', HOST_DOWN)],
    'that was before the update': [undefined, s.earlier(5, s.task('shop_db.1', 'w1', HOST_DOWN))],
    'it has kept running, and its host went down': [
      'shop_db',
      (tx) =>
        tx.update(
          'deployment',
          withRehearsal(withPhase(deploymentOf(tx), 'stop', { startedAt: minutesAgo(1) }), {
            keptServices: ['shop_db'],
          }),
        ),
      s.earlier(5, s.task('shop_db.1', 'w1')),
      s.task('shop_db.1', 'w1', HOST_DOWN),
    ],
    'a service without data is lost': [undefined, s.task('shop_cache.1', 'w3', HOST_DOWN)],
    'a job without a mount is lost': ['shop_migrate', s.task('shop_migrate.1', 'w3', HOST_DOWN)],
    'it is replaced on a node that is down': ['shop_migrate', s.task('shop_migrate.1', 'w3', s.STOPPING), s.down('w3')],
  },
)

const FULL = s.currentCopy('w2', 'files', {
  size: proto.VolumeSize.create({ sizeBytes: 100, usedBytes: 80, availableBytes: 20 }),
})
testTable(
  'points that a home has not reported do not count as gone',
  [...SHOP, ...POINTS, FULL],
  (tx) => pointProblems(tx, 0)[0]?.kind ?? findPoint(new VolumeIndex(tx), 'files', 'latest').id,
  {
    'it has reported one': ['point'],
    'it has reported none': ['restore_points_missing', points('files')],
    'it has not reported': [/^refused: w2 has not reported the restore points of volume files yet/, UNREPORTED],
  },
)
