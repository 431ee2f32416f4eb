// What a rollback with data waits for, with two volumes (docs/internals/deployments.md, "Restores").
import * as proto from '#proto'
import { StepAction, StepState } from '#proto'
import { beginRestoreDeployment } from '../../../../src/manager/deploys/deployments/restore-deployment.js'
import { planDataRestore } from '../../../../src/manager/deploys/stacks/data-restore-plan.js'
import { dueRestore } from '../../../../src/manager/project-policy/index.js'
import type { Transaction } from '../../../../src/manager/store/index.js'
import { operationWaits } from '../../../../src/manager/volume-model/index.js'
import * as s from '../../support/state.js'
import { type Change, minutesAgo, mount, put } from '../../support/state.js'
import { testTable } from '../../support/table.js'

const rollback = (committedAt: proto.Timestamp | null): Change =>
  put('deployment', proto.Deployment.create({ id: 'd', stack: 'shop', stepCount: 1, isCurrent: true }), () => ({
    dataRestore: proto.DataRestore.create({ id: 'restore', volumes: ['db', 'files'], committedAt }),
  }))
const step = (state: StepState): Change =>
  put(
    'deploymentStep',
    proto.DeploymentStep.create({ id: 'd/0', name: 'shop_web', action: StepAction.STEP_UPDATE }),
    () => ({ state }),
  )
const restore = (name: string, fields: Partial<proto.PointRestore>): Change =>
  s.volume(name, { pointRestore: proto.PointRestore.create({ id: 'restore', copyId: `${name}-copy`, ...fields }) })

const RESTORED = [
  ...['db', 'files'].flatMap((name) => [s.home(name, 'w1'), restore(name, { isApplied: true })]),
  s.service('shop_db', [mount('files')], { replicas: 2 }),
  s.service('shop_web', [mount('db')]),
  rollback(minutesAgo(0)),
  step(StepState.STEP_APPLIED),
]

function decide(tx: Transaction): string {
  const plan = planDataRestore(tx, tx.get('deployment', 'd')!, tx.now)
  if (plan.type === 'fail') return `fail: ${plan.error}`
  if (plan.type !== 'write') return plan.type === 'wait' ? 'wait' : 'update the services'
  const { move } = tx.get('volume', 'db')!
  for (const write of plan.writes) write(tx)
  if (move && !tx.get('volume', 'db')!.move) return 'cancel the restore'
  const [dependency] = tx.get('deploymentStep', 'd/0')!.dependencies
  if (dependency) return `wait for ${dependency.name}`
  return tx.get('deployment', 'd')!.dataRestore!.isComplete ? 'start the services' : 'wait'
}

const TIMED_OUT: Change = (tx) => {
  const deployment = tx.get('deployment', 'd')!
  tx.remove('deployment', 'd')
  s.earlier(2, put('deployment', { ...deployment, options: proto.DeploymentOptions.create({ timeoutMs: 60_000 }) }))(tx)
}
const UNCOMMITTED = s.all(rollback(null), s.moving('db', 'w1', { id: 'restore' }))
const UNCHANGED_DATABASE = s.all(
  put('deploymentStep', proto.DeploymentStep.create({ id: 'd/1', name: 'shop_db' }), () => ({
    state: StepState.STEP_APPLIED,
  })),
  (tx) => tx.update('deployment', { ...tx.get('deployment', 'd')!, stepCount: 2 }),
)
testTable('the earlier revision starts only on the data of each restored volume', RESTORED, decide, {
  'both are restored': ['start the services'],
  'the restore is not committed': ['wait', rollback(null), step(StepState.STEP_PENDING)],
  'the second has failed before the commit': [
    'fail: volume files: EIO\nNo service was changed.',
    rollback(null),
    restore('files', { error: 'EIO' }),
  ],
  'its data is still being read': ['wait', UNCOMMITTED],
  'that takes longer than the timeout': ['cancel the restore', UNCOMMITTED, TIMED_OUT],
  'another move is not cancelled for that': ['wait', rollback(null), s.moving('db', 'w2'), TIMED_OUT],
  'it is committed': ['update the services', step(StepState.STEP_PENDING)],
  'the home has yet to confirm the second': ['wait', restore('files', {})],
  'it has not confirmed within the timeout': [
    'fail: timeout: volume files is still being restored',
    restore('files', {}),
    TIMED_OUT,
  ],
  'a replica of the later revision still runs': [
    'wait',
    s.task('shop_web.2', 'w1'),
    s.service('shop_web', [mount('db')], { image: 'app:0' }),
  ],
  'the second has failed': ['fail: volume files: EIO', restore('files', { error: 'EIO' })],
  'the second has had another restore': [
    /^fail: volume files: the volume was changed/,
    restore('files', { id: 'other', isApplied: true }),
  ],
  'the database is unchanged': ['wait for shop_db', UNCHANGED_DATABASE],
  'a job is not awaited': ['start the services', UNCHANGED_DATABASE, s.service('shop_db', [mount('files')], s.JOB)],
  'a written step is not written again': [
    'start the services',
    (tx) =>
      tx.update('deploymentStep', {
        ...tx.get('deploymentStep', 'd/0')!,
        state: StepState.STEP_PENDING,
        isWritten: true,
      }),
  ],
})

const requested = (...restores: Partial<proto.RequestedRestore>[]): Change =>
  put('projectRecord', proto.ProjectRecord.create({ id: 'shop' }), () => ({
    data: proto.ProjectData.create({
      volumes: ['db', 'files'].map((volume) => proto.VolumeReleases.create({ volume })),
      restores: restores.map((fields) =>
        proto.RequestedRestore.create({ id: 'db-copy', volume: 'db', deploymentId: 'r', ...fields }),
      ),
    }),
  }))
const running = (id: string, fields: Partial<proto.Deployment> = {}): Change =>
  put('deployment', proto.Deployment.create({ id, stack: 'shop', isCurrent: true }), () => fields)
const JOBS = { jobs: ['shop_migrate'] }
const OF_FILES = { id: 'files-copy', volume: 'files', deploymentId: 'first', ...JOBS }

testTable(
  'a restore closes its project until the steps of its deployment start the services',
  [
    ...['db', 'files'].map((name) => s.home(name, 'w1')),
    s.service('shop_db', [mount('db')]),
    s.service('shop_migrate', [], s.JOB),
    s.service('shop_web'),
    s.task('shop_web.1', 'w1'),
    requested({}),
  ],
  (tx) => {
    const isHeld = (): boolean => operationWaits(tx)(tx.get('task', 'shop_web.1')!) !== undefined
    if (!dueRestore(tx, 'shop')) return isHeld() ? 'held' : 'open'
    if (!isHeld()) return 'open before its deployment'
    beginRestoreDeployment(tx, 'shop')
    const deployment = tx.get('deployment', 'r')!
    if (!isHeld()) return 'open in its deployment'
    if (deployment.dataRestore!.isComplete) return 'continued'
    const plan = planDataRestore(tx, deployment, tx.now)
    return plan.type === 'storeSteps' ? plan.steps.map(({ name }) => name).join(' ') : plan.type
  },
  {
    'the data is replaced': ['shop_db shop_web'],
    'with a job': ['shop_db shop_migrate shop_web', requested(JOBS)],
    'the data is being read': ['open', requested({ id: 'next' }), s.moving('db', 'w1', { id: 'next' })],
    'the move switches': [
      'wait',
      requested({ id: 'next' }),
      s.moving('db', 'w1', { id: 'next', phase: proto.MovePhase.MOVE_SWITCHING }),
    ],
    'a job waits for the other volume': ['wait', requested(JOBS), s.inProgress('files', s.restoreOf('files'))],
    'a restart does not': ['shop_db shop_web', s.inProgress('files', s.restoreOf('files'))],
    'it takes over the jobs of an earlier restore': [
      'shop_db shop_migrate shop_web',
      requested(OF_FILES, {}),
      running('first', { dataRestore: proto.DataRestore.create(), options: proto.DeploymentOptions.create() }),
    ],
    'an automatic rollback ends first': [
      'open',
      running('d', { state: proto.DeploymentState.DEPLOYMENT_ROLLING_BACK }),
    ],
    'its revision is gone': ['fail', requested({ revision: 7 })],
    '0.8.0 has requested it without a deployment': ['open', requested({ deploymentId: '' })],
    '0.8.0 has begun its deployment': [
      'continued',
      requested(JOBS),
      running('r', { stepCount: 1 }),
      put('deploymentStep', proto.DeploymentStep.create({ id: 'r/0', name: 'shop_migrate', isForced: true }), () => ({
        state: StepState.STEP_APPLIED,
      })),
    ],
  },
)

const dependsOn =
  (service: string, other: string): Change =>
  (tx) => {
    const dependency = proto.ProjectDependency.create({ service: other })
    const services = [proto.ProjectService.create({ service, dependsOn: [dependency] })]
    tx.update('projectRecord', {
      ...tx.get('projectRecord', 'shop')!,
      manifest: proto.ProjectManifest.create({ services }),
    })
  }
const OF_PROJECT = { container: { host: proto.HostOptions.create({ compose: proto.ComposeOptions.create() }) } }
const LOADING = s.inProgress('db', { id: 'db-copy', ...s.restoreOf('db', { isEmptied: true }) })

testTable(
  'only the services that load a dump run before a restore is complete',
  [
    s.home('db', 'w1'),
    ...['db', 'vault', 'web'].flatMap((name) => [
      s.service(`shop_${name}`, name === 'db' ? [mount('db')] : [], OF_PROJECT),
      s.task(`shop_${name}.1`, 'w1'),
    ]),
    requested({}),
  ],
  (tx) =>
    tx
      .list('task')
      .flatMap((task) => (operationWaits(tx)(task) ? [] : task.id))
      .sort()
      .join(' '),
  {
    files: [''],
    'a dump': ['shop_db.1', LOADING],
    'its service needs another': ['shop_db.1 shop_vault.1', LOADING, dependsOn('shop_db', 'shop_vault')],
  },
)
