// What operations declare: who waits for whom, which tasks stop and wait, and the deadlines (docs/internals/operations.md).
import test from 'ava'
import * as proto from '#proto'
import { CutoverState, DeploymentState, PhaseState, StepAction, StepState } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { reconcileJobs } from '../../../src/manager/backups/schedules.js'
import { cancelDeployment } from '../../../src/manager/deploys/deployments/end.js'
import { rehearsalText } from '../../../src/manager/deploys/rehearsals/rehearsal-result.js'
import {
  restoredVolumes,
  restoreObstacle,
  unrestoredVolumes,
} from '../../../src/manager/deploys/rehearsals/restore-obstacles.js'
import { specsOf } from '../../../src/manager/deploys/stacks/revisions.js'
import { unattendedLimitMs } from '../../../src/manager/deploys/stacks/time-limit.js'
import { waitReason } from '../../../src/manager/deploys/updates/waits.js'
import { claimHolders } from '../../../src/manager/derived-state/index.js'
import { type OperationKind, WAITS_FOR } from '../../../src/manager/objects/index.js'
import { ONE_OFF_TASKS } from '../../../src/manager/objects/store-contract.js'
import { overdueProblems } from '../../../src/manager/operations/problems.js'
import type { ActiveProblem } from '../../../src/manager/problems/contract.js'
import { deploymentParts } from '../../../src/manager/project-policy/index.js'
import { operationWaits, stopWriters, volumeName } from '../../../src/manager/volume-model/index.js'
import * as s from '../support/state.js'
import { all, type Change, earlier, minutesAgo, mount, NOW, put, service, task } from '../support/state.js'
import { type Cases, newId, problemsOf, testTable } from '../support/table.js'

const { PHASE_PENDING, PHASE_RUNNING, PHASE_SUCCEEDED } = PhaseState
const MINUTE_MS = 60_000

const owned = (name: string, stack: string): Change =>
  all(s.home(name, 'w1'), s.labelled(name, { [STACK_LABEL]: stack }))
/** The stack shop has the volume db. Its deployment changes shop_web, and keeps shop_db. */
const SHOP = [
  owned('db', 'shop'),
  service('shop_db', [mount('db')]),
  service('shop_web'),
  task('shop_db.1', 'w1'),
  task('shop_web.1', 'w2'),
]

const steps = (state: StepState): Change =>
  all(
    put('deploymentStep', proto.DeploymentStep.create({ id: 'd/0', name: 'shop_db' }), () => ({ state })),
    put(
      'deploymentStep',
      proto.DeploymentStep.create({ id: 'd/1', name: 'shop_web', action: StepAction.STEP_UPDATE }),
      () => ({ state }),
    ),
  )
const deployment = (fields: Partial<proto.Deployment> = {}): Change =>
  all(
    put('deployment', proto.Deployment.create({ id: 'd', stack: 'shop', stepCount: 2, isCurrent: true }), () => fields),
    steps(StepState.STEP_PENDING),
  )
/** The deployment of a project. Its phase "services" is pending, unless `phases` has it. */
const project = (phases: Record<string, PhaseState>, fields: Partial<proto.ProjectDeployment> = {}): Change =>
  deployment({
    project: proto.ProjectDeployment.create({
      phases: Object.entries({ services: PHASE_PENDING, ...phases }).map(([name, state]) =>
        proto.DeploymentPhase.create({ name, state }),
      ),
      ...fields,
    }),
  })
function cutover(state: CutoverState, fields: Partial<proto.Cutover> = {}, startMs = 1000): Change {
  const volumes = [{ name: 'db', copyId: 'db-copy' }]
  const stored = proto.Cutover.create({ id: 'point', state, volumes, since: minutesAgo(0), ...fields })
  return project({ services: PHASE_RUNNING }, { rehearsal: proto.Rehearsal.create({ cutover: stored, startMs }) })
}
const record = (id: string, fields: Partial<proto.ProjectRecord>): Change =>
  put('projectRecord', proto.ProjectRecord.create({ id }), () => fields)
const SCHEDULED = record('shop', { updates: proto.ImageUpdates.create({ deploymentId: 'd' }) })
const ROLLING_BACK: Change = (tx) =>
  tx.update('deployment', { ...tx.get('deployment', 'd')!, state: DeploymentState.DEPLOYMENT_ROLLING_BACK })
const IMPORT = project(
  { import: PHASE_RUNNING },
  { imports: [proto.PlannedImport.create({ volume: 'db', services: ['shop_web'] })] },
)
const dataRollback = (fields: Partial<proto.DataRestore> = {}): Change =>
  deployment({ dataRestore: proto.DataRestore.create({ volumes: ['db'], ...fields }) })
const POINT_DUE = s.volume('db', {
  pointRequests: [proto.RestorePointRequest.create({ stack: 'shop', dueAt: minutesAgo(0) })],
})
const maintenance =
  (kind: proto.MaintenanceKind): Change =>
  (tx) => {
    const step = proto.MaintenanceStep.create({ nodeId: 'w1', phase: proto.StepPhase.STEP_REBOOTING })
    const operation = proto.MaintenanceOperation.create({
      kind,
      state: proto.OperationState.OPERATION_RUNNING,
      steps: [step],
    })
    tx.update('cluster', { ...tx.cluster()!, maintenance: proto.MaintenanceState.create({ operation }) })
  }

/**
 * The cases by kind of operation: the kinds that wait for it, and a state in which it runs on the stack shop, its
 * volume or its node.
 */
const KINDS: Record<OperationKind, [waiting: string, running: Change]> = {
  deploy: ['rebalance reboot', deployment()],
  rehearsal: ['', project({ rehearse: PHASE_RUNNING })],
  update: ['backup', all(project({ rehearse: PHASE_SUCCEEDED }), SCHEDULED)],
  rollout: ['backup', deployment()],
  cutover: ['backup move', cutover(CutoverState.CUTOVER_UPDATING)],
  dataRestore: ['backup', dataRollback()],
  import: ['backup', IMPORT],
  takeover: ['backup', project({ takeover: PHASE_RUNNING })],
  conversion: [
    '',
    project({ convert: PHASE_RUNNING }, { conversions: [proto.PlannedConversion.create({ name: 'db' })] }),
  ],
  copy: ['update', project({ copy: PHASE_RUNNING }, { copy: proto.PlannedCopy.create({ volume: 'db' }) })],
  restorePoint: ['', POINT_DUE],
  backup: ['update', s.inProgress('db')],
  move: ['backup move reboot restore update upgrade', s.moving('db', 'w2')],
  restore: ['backup move reboot update upgrade', s.inProgress('db', s.restoreOf('db'))],
  // A rebalance claims nothing.
  rebalance: ['', () => {}],
  reboot: ['move rebalance restore', maintenance(proto.MaintenanceKind.KIND_REBOOT)],
  upgrade: ['move rebalance restore', maintenance(proto.MaintenanceKind.KIND_UPGRADE)],
}

for (const [running, [waiting, change]] of Object.entries(KINDS)) {
  const waitsFor = (
    tx: Parameters<Change>[0],
    kind: OperationKind,
    stack: string,
    volume: string,
    node: string,
  ): boolean =>
    claimHolders(tx, kind, [`stack/${stack}`, `volume/${volume}`, `node/${node}`]).some((o) => o.kind === running)
  const kinds = Object.keys(WAITS_FOR).sort() as OperationKind[]
  testTable(
    `the kinds that wait for ${running} do so only for the same objects`,
    [...SHOP, change],
    (tx) => [
      kinds.filter((kind) => waitsFor(tx, kind, 'shop', 'db', 'w1')).join(' '),
      kinds.filter((kind) => waitsFor(tx, kind, 'blog', 'posts', 'w3')).join(' '),
    ],
    { [running]: [[waiting, '']] },
  )
}

const oneOff: Change = (tx) =>
  tx.create('task', {
    ...tx.get('task', 'shop_web.1')!,
    id: 'run',
    meta: null,
    serviceId: ONE_OFF_TASKS,
    oneOff: proto.OneOff.create({ serviceId: 'shop_web' }),
  })
const NEW_WEB = service('shop_web', [], { image: 'app:2' })

testTable(
  'an operation stops and holds the tasks that it declares, also one-off tasks',
  [...SHOP, oneOff, service('blog_web'), task('blog_web.1', 'w1')],
  (tx) => {
    const held = ['run', 'shop_db.1', 'shop_web.1', 'blog_web.1'].filter((id) =>
      operationWaits(tx)(tx.get('task', id)!),
    )
    const stopped = stopWriters(tx, deploymentParts(tx)).running.map(({ id }) => id)
    return [stopped.sort().join(' '), held.join(' ')]
  },
  {
    rollout: [['', ''], deployment()],
    'restore point': [['', 'run shop_db.1 shop_web.1'], POINT_DUE],
    closing: [['', 'run shop_db.1 shop_web.1'], cutover(CutoverState.CUTOVER_CLOSING)],
    stopping: [['run shop_db.1 shop_web.1', 'run shop_db.1 shop_web.1'], cutover(CutoverState.CUTOVER_STOPPING)],
    'on a node that is down': [
      ['shop_db.1', 'run shop_db.1 shop_web.1'],
      cutover(CutoverState.CUTOVER_RESTORING),
      s.down('w2'),
    ],
    updating: [['', 'run'], cutover(CutoverState.CUTOVER_UPDATING), steps(StepState.STEP_APPLIED)],
    'an outdated task': [
      ['', 'run shop_web.1'],
      cutover(CutoverState.CUTOVER_UPDATING),
      steps(StepState.STEP_APPLIED),
      NEW_WEB,
    ],
    'after a failover': [
      ['', 'run shop_db.1 shop_web.1'],
      cutover(CutoverState.CUTOVER_UPDATING),
      steps(StepState.STEP_APPLIED),
      s.volume('db', { copyId: 'other' }),
    ],
    'before the steps of the rollback': [
      ['shop_web.1', 'run shop_db.1 shop_web.1'],
      cutover(CutoverState.CUTOVER_ROLLING_BACK),
      steps(StepState.STEP_APPLIED),
      NEW_WEB,
    ],
    released: [['', ''], cutover(CutoverState.CUTOVER_RELEASED)],
    import: [['run shop_web.1', 'run shop_web.1'], IMPORT],
    'data rollback': [['run shop_web.1', 'run shop_web.1'], dataRollback()],
    'of a project': [['run shop_db.1 shop_web.1', 'run shop_db.1 shop_web.1'], dataRollback(), record('shop', {})],
    'after its restore': [['', 'run shop_db.1 shop_web.1'], dataRollback({ isComplete: true }), record('shop', {})],
    'after its steps': [
      ['', 'run'],
      dataRollback({ isComplete: true }),
      record('shop', {}),
      steps(StepState.STEP_APPLIED),
    ],
  },
)

testTable(
  "a cutover restores only the stack's own volumes, and never stops another stack",
  SHOP,
  (tx) => {
    const specs = specsOf(tx, 'shop')
    const restored = restoredVolumes(tx, 'shop', specs).map(volumeName)
    return `${restored}; ${unrestoredVolumes(tx, 'shop', specs)}; ${restoreObstacle(tx, 'shop', specs)}`
  },
  {
    alone: ['db; ; '],
    "another stack's volume": ['db; posts; ', owned('posts', 'blog'), service('shop_web', [mount('posts')])],
    'read-only': ['db; ; ', owned('posts', 'blog'), service('shop_web', [s.readOnly('posts')])],
    'a new volume': ['db; cache; ', service('shop_web', [mount('cache')])],
    'a plugin': ['db; nfs; ', service('shop_web', [mount('nfs', {}, { volumeDriver: { name: 'nfs', options: {} } })])],
    'a server of another stack': [
      /^db; ; service blog_web of stack blog uses db/,
      service('blog_web', [s.readOnly('db')]),
    ],
    'a job of another stack': ['db; ; ', service('blog_job', [mount('db')], s.JOB)],
    'while it runs': [
      /service blog_job of stack blog/,
      service('blog_job', [mount('db')], s.JOB),
      task('blog_job.1', 'w1'),
    ],
    'a service outside all stacks': ['db; ; ', service('report', [mount('db')])],
  },
)

test('the verdict names the volumes that were not restored', (t) => {
  const rehearsal = proto.Rehearsal.create({
    result: proto.RehearsalResult.REHEARSAL_UNDONE_WITH_DATA,
    cutover: proto.Cutover.create({ unrestoredVolumes: ['posts'] }),
  })
  const text = rehearsalText(proto.Deployment.create({ project: proto.ProjectDeployment.create({ rehearsal }) }))
  t.regex(text, /^The data was restored, except for posts,/)
})

const POINT = s.reports('w1', {
  restorePoints: [
    proto.RestorePointReport.create({ copyId: 'db-copy', points: [proto.RestorePoint.create({ id: 'point' })] }),
  ],
})
const UPDATING = cutover(CutoverState.CUTOVER_UPDATING)
const NEVER = Number.POSITIVE_INFINITY

testTable(
  'the leader ends a migration only after its rehearsed time, and only if nobody waits and all data returns',
  [...SHOP, SCHEDULED, POINT],
  (tx) => unattendedLimitMs(tx, tx.list('deployment').at(-1)!) / MINUTE_MS,
  {
    scheduled: [10, UPDATING],
    'a long migration': [60, cutover(CutoverState.CUTOVER_UPDATING, {}, 20 * MINUTE_MS)],
    attended: [NEVER, UPDATING, record('shop', { updates: null })],
    'the point is gone': [NEVER, UPDATING, s.reports('w1', { restorePoints: [] })],
    'a volume would stay': [NEVER, cutover(CutoverState.CUTOVER_UPDATING, { unrestoredVolumes: ['posts'] })],
    'after a failover': [NEVER, cutover(CutoverState.CUTOVER_UPDATING, { isRepeated: true })],
    'without a cutover': [NEVER, deployment()],
    'its rollback': [10, deployment(), ROLLING_BACK],
    'its copy': [
      60,
      deployment(),
      record('copy', { copy: proto.ProjectCopy.create({ ownerDeploymentId: 'd' }) }),
      put('deployment', proto.Deployment.create({ id: 'e', stack: 'copy' })),
    ],
  },
)

const closedSince = (state: CutoverState, minutes: number): Change => cutover(state, { since: minutesAgo(minutes) })
const scheduledBackup = (minutes: number): Change =>
  s.job('db', {
    lastBackup: s.endedRun(),
    runs: [s.activeRun({ due: minutesAgo(minutes), started: minutesAgo(minutes) })],
  })

testTable('an overdue step is a problem that names it', SHOP, problemsOf([overdueProblems]), {
  'in time': ['', closedSince(CutoverState.CUTOVER_UPDATING, 9)],
  updating: [
    /^critical operation_overdue shop: is closed to clients, and has been starting the new revision for more than 10m.*cancel --force shop/,
    closedSince(CutoverState.CUTOVER_UPDATING, 11),
  ],
  'a long migration': ['', cutover(CutoverState.CUTOVER_UPDATING, { since: minutesAgo(50) }, 20 * MINUTE_MS)],
  'rolling back': [
    /starting the earlier revision.*cancel --force shop/,
    closedSince(CutoverState.CUTOVER_ROLLING_BACK, 11),
  ],
  syncing: [/waiting for its standby.*cancel --force shop/, closedSince(CutoverState.CUTOVER_SYNCING, 11)],
  restoring: [/restoring the data(?!.*cancel)/, closedSince(CutoverState.CUTOVER_RESTORING, 16)],
  rehearsal: [
    /^operation_overdue shop: has been rehearsing.*stack cancel shop/,
    earlier(17, project({ rehearse: PHASE_RUNNING })),
  ],
  'an ordinary deploy': ['', earlier(600, deployment())],
  'a scheduled one': [/starting the services of a scheduled update/, earlier(11, deployment()), SCHEDULED],
  backup: [/^operation_overdue db: has been saving the files.*backup cancel db/, scheduledBackup(181)],
  'a backup in time': ['', scheduledBackup(179)],
})

const cancelled =
  (isForced: boolean): Change =>
  (tx) => {
    const request = proto.CancelDeploymentRequest.create({ stack: 'shop', isForced })
    cancelDeployment(tx, request)
    const first = tx.get('deployment', 'd')!
    cancelDeployment(tx, request)
    const { state, isForced: isStored } = first.project!.rehearsal!.cutover!
    return tx.get('deployment', 'd') === first ? [state, isStored] : 'the second cancel has changed the deployment'
  }

for (const isForced of [false, true])
  testTable(
    `a ${isForced ? 'forced ' : ''}cancel acts once, and never interrupts a restore`,
    SHOP,
    cancelled(isForced),
    {
      updating: [[CutoverState.CUTOVER_RESTORING, isForced], UPDATING],
      restoring: [[CutoverState.CUTOVER_RESTORING, isForced], cutover(CutoverState.CUTOVER_RESTORING)],
      syncing: [[CutoverState.CUTOVER_SYNCING, isForced], cutover(CutoverState.CUTOVER_SYNCING)],
    },
  )

const HOURLY = service('shop_db', [mount('db', { 'shoal.backup': '0 * * * *' })])
const schedule = proto.Schedule.create({ cron: '0 * * * *' })
const DUE = s.job('db', { schedule, next: minutesAgo(1) })
const DUMPING = s.inProgress('db', { snapshot: s.snapshot() })
const STATE_DUE = all(s.backedUp('db'), s.job('swarm/main', { next: minutesAgo(9) }))
const WAITS = 'stack shop is being deployed'

testTable(
  'a backup has one release',
  [...SHOP, s.target('main'), HOURLY, s.job('db', { schedule, next: minutesAgo(-30) })],
  (tx) => {
    reconcileJobs(tx, { nowMs: NOW, newId, selfId: 'm1' })
    const { waitingFor, isOutdated, repeats, ended } = tx.get('backupJob', 'volume/db')!.runs.at(-1)!
    return ended
      ? 'ended'
      : `${waitingFor || 'runs'}${isOutdated ? ', outdated' : ''}${repeats > 0 ? ', repeated' : ''}`
  },
  {
    'due in a cutover': [WAITS, DUE, UPDATING],
    'due in a deploy': [WAITS, DUE, deployment()],
    'which does not end': ['runs', DUE, earlier(61, deployment())],
    'due in a rehearsal': ['runs', DUE, KINDS.rehearsal[1]],
    'by hand in a deploy': ['runs', earlier(5, deployment()), s.inProgress('db', { waitingFor: 'admission' })],
    'by hand in a cutover': [WAITS, earlier(5, UPDATING), s.inProgress('db', { waitingFor: 'admission' })],
    'files are saved to the end': ['runs, outdated', s.inProgress('db'), deployment()],
    'a dump is interrupted': [`${WAITS}, repeated`, DUMPING, deployment()],
    'the deploy has ended before the dump': [
      'runs, repeated',
      s.inProgress('db', { snapshot: s.snapshot(), isOutdated: true }),
    ],
    'not by a scheduled update': ['runs', DUMPING, KINDS.update[1]],
    'nor by another stack': ['runs', DUMPING, deployment({ stack: 'blog' })],
    "a deploy before the swarm's state is saved": [WAITS, STATE_DUE, deployment()],
    'and afterwards': ['ended', s.backedUp('db'), deployment()],
  },
)

const BLOG_UPDATE = all(
  deployment({ stack: 'blog' }),
  record('blog', { updates: proto.ImageUpdates.create({ deploymentId: 'd' }) }),
)
const critical = (work?: ActiveProblem['work']): ActiveProblem[] => [
  {
    kind: 'tasks_missing',
    severity: 'critical',
    subject: { type: 'service', name: 'blog_web' },
    cause: 'is down',
    work,
  } as ActiveProblem,
]
const dueTogether = (minutes: number): Change =>
  all(s.backedUp('db', { due: minutesAgo(minutes) }), s.inProgress('posts', { due: minutesAgo(minutes) }))
const testUpdateWaits = (title: string, problems: readonly ActiveProblem[], cases: Cases): void =>
  testTable(
    title,
    SHOP,
    (tx) => waitReason({ view: tx, now: tx.now, stack: 'shop', problems, wasRefused: false }),
    cases,
  )

testUpdateWaits('a scheduled update waits for the work on its own data', [], {
  idle: [''],
  backup: ['volume db is being backed up', s.inProgress('db')],
  "the swarm's state": ['volume db is being backed up', STATE_DUE],
  'that has been saved': ['', s.backedUp('db'), s.job('swarm/main', { next: minutesAgo(-600) })],
  'a backup that waits': ['', s.inProgress('db', { waitingFor: 'replicas' })],
  "another stack's backup": ['', s.inProgress('posts')],
  'one that was due with its own': ['volume posts is being backed up', dueTogether(20)],
  'and takes long': ['', dueTogether(61)],
  'an update that has just begun': ['stack blog is being updated', BLOG_UPDATE],
  'an update that takes long': ['', earlier(2, BLOG_UPDATE)],
})
testUpdateWaits('the planned outage of another stack holds up no update', critical({ kind: 'deploy', message: '' }), {
  deploy: ['', deployment({ stack: 'blog' })],
})
testUpdateWaits('an update waits while a deploy may still end a critical problem', critical(), {
  deploy: [/critical problem: .*blog_web/, deployment({ stack: 'blog' })],
})
