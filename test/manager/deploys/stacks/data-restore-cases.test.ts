// What a rollback with data waits for, with two volumes (docs/internals/restore-points.md, "With a rollback").
import * as proto from '#proto'
import { StepAction, StepState } from '#proto'
import { planDataRestore } from '../../../../src/manager/deploys/stacks/data-restore-plan.js'
import type { Transaction } from '../../../../src/manager/store/index.js'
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
  return tx.get('deployment', 'd')!.dataRestore!.isComplete ? 'start the services' : 'wait'
}

const TIMED_OUT: Change = (tx) => {
  const deployment = tx.get('deployment', 'd')!
  tx.remove('deployment', 'd')
  s.earlier(2, put('deployment', { ...deployment, options: proto.DeploymentOptions.create({ timeoutMs: 60_000 }) }))(tx)
}
const UNCOMMITTED = s.all(rollback(null), s.moving('db', 'w1', { id: 'restore' }))
const STARTING = s.task('shop_db.2', 'w1', s.inState(proto.TaskState.TASK_STARTING))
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
  'the second replica of the database starts': ['wait', s.task('shop_db.1', 'w1'), STARTING],
  'both replicas run, and an earlier task has ended': [
    'start the services',
    s.all(s.task('shop_db.1', 'w1'), s.task('shop_db.2', 'w1'), s.task('shop_db.2.earlier', 'w1', s.ENDED)),
  ],
  'a held task of a changed service is not awaited': [
    'start the services',
    s.task('shop_web.1', 'w1', s.inState(proto.TaskState.TASK_PENDING)),
  ],
  'nor is that of a job': ['start the services', s.service('shop_db', [mount('files')], s.JOB), STARTING],
  'that takes long': ['start the services', STARTING, rollback(minutesAgo(1))],
})
