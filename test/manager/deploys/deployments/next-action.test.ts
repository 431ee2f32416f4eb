// The action that the leader chooses for each stored state of a deployment. Managers of 0.6.0 store the same states.
import * as proto from '#proto'
import { CutoverState, DeploymentState, PhaseState, StepAction, StepState, TakeoverState } from '#proto'
import { PHASE_STATES } from '../../../../src/common/api/project-plan.js'
import {
  type Action,
  nextAction,
  unfinishedDeployments,
} from '../../../../src/manager/deploys/deployments/next-action.js'
import type { Transaction } from '../../../../src/manager/store/index.js'
import { serviceSpec } from '../../support/service-spec.js'
import * as s from '../../support/state.js'
import { all, type Change, earlier, minutesAgo, put } from '../../support/state.js'
import { type Cases, testTable } from '../../support/table.js'

const { STEP_PENDING, STEP_RELEASING, STEP_APPLIED, STEP_CONVERGED, STEP_FAILED } = StepState

const deployment = (fields: Partial<proto.Deployment>): Change =>
  put(
    'deployment',
    proto.Deployment.create({ id: 'd', stack: 'shop', stepCount: 1, createdIds: ['net'] }),
    () => fields,
  )
const step = (state: StepState, fields: Partial<proto.DeploymentStep> = {}, id = 'd/0'): Change =>
  put('deploymentStep', proto.DeploymentStep.create({ id, name: 'shop_web', action: StepAction.STEP_UPDATE }), () => ({
    state,
    ...fields,
  }))
const project =
  (fields: Partial<proto.ProjectDeployment>): Change =>
  (tx) =>
    deployment({ project: proto.ProjectDeployment.create({ ...tx.get('deployment', 'd')!.project, ...fields }) })(tx)

/** The phases in their order, as in "stop:succeeded services:running check". One without a state is pending. */
function phases(text: string): Change {
  const list = text.split(' ').map((word) => {
    const [name, stateName = 'pending'] = word.split(':')
    const state = (PHASE_STATES as readonly string[]).indexOf(stateName) as PhaseState
    return proto.DeploymentPhase.create({ name: name!, state, message: stateName === 'failed' ? 'bad' : '' })
  })
  return project({ phases: list })
}
const takeover = (state: TakeoverState, deploymentId = 'd'): Change =>
  put(
    'projectRecord',
    proto.ProjectRecord.create({ id: 'shop', takeover: proto.Takeover.create({ deploymentId, state }) }),
  )
function cutover(state: CutoverState, fields: Partial<proto.Cutover> = {}): Change {
  const stored = proto.Cutover.create({ state, volumes: [{ name: 'db', copyId: 'db-copy' }], ...fields })
  return project({ rehearsal: proto.Rehearsal.create({ cutover: stored }) })
}

const CONVERGED = step(STEP_CONVERGED)
const FAILED = step(STEP_FAILED, { message: 'bad' })
const STILL_STARTING = step(STEP_FAILED, { message: 'slow', isStillStarting: true })
const WITH_ROLLBACK = deployment({ options: proto.DeploymentOptions.create({ rollbackOnFailure: true }) })
const REHEARSED = all(WITH_ROLLBACK, project({ rehearsal: proto.Rehearsal.create() }))
const FAILED_OVER = s.volume('db', { copyId: 'other' })
const inState = (state: DeploymentState): Change => deployment({ state })
const SUCCEEDED = inState(DeploymentState.DEPLOYMENT_SUCCEEDED)
const CANCELLED = inState(DeploymentState.DEPLOYMENT_CANCELLED)
/** Returns the change to a deployment that is rolling back, and whose rollback's step has this state. */
const rollingBack = (state: StepState): Change =>
  all(
    FAILED,
    deployment({ state: DeploymentState.DEPLOYMENT_ROLLING_BACK, firstStep: 1 }),
    step(state, { message: state === STEP_FAILED ? 'worse' : '' }, 'd/1'),
  )

function textOf(action: Action): string {
  if ('phase' in action) return `${action.type} ${action.phase}`
  if (action.type === 'write') return `write ${action.writes.length}`
  if (!('error' in action)) return action.type
  const removal = 'unusedIds' in action && action.unusedIds ? ` and remove [${action.unusedIds}]` : ''
  const interruption = action.type === 'restore' && action.isInterrupted ? ' as interrupted' : ''
  return `${action.type}${removal}${interruption}${action.error && `: ${action.error}`}`
}

/** The next action of the stack's deployment, or "done" if the driver no longer looks at it. */
function decide(tx: Transaction): string {
  const unfinished = unfinishedDeployments(tx).find(({ id }) => id !== 'later')
  return unfinished ? textOf(nextAction(tx, unfinished, tx.now)) : 'done'
}

const table = (title: string, given: readonly Change[], cases: Cases): void =>
  testTable(title, [s.home('db', 'w1'), deployment({}), step(STEP_PENDING), ...given], decide, cases)

const NEW_PROJECT_SERVICE = step(STEP_FAILED, {
  message: 'bad',
  action: StepAction.STEP_CREATE,
  spec: serviceSpec('shop_web', {
    container: { host: proto.HostOptions.create({ compose: proto.ComposeOptions.create() }) },
  }),
})

table('a deployment without phases runs its steps, and then ends or rolls back', [], {
  'a pending step': ['run services'],
  'a step that releases its ports': ['run services', step(STEP_RELEASING)],
  'an applied step': ['run services', step(STEP_APPLIED)],
  'a failed step beside an applied one': [
    'run services',
    FAILED,
    deployment({ stepCount: 2 }),
    step(STEP_APPLIED, {}, 'd/1'),
  ],
  converged: ['end and remove []', CONVERGED],
  failed: ['end: service shop_web: bad', FAILED],
  'failed, with a rollback': ['rollBack: service shop_web: bad', FAILED, WITH_ROLLBACK],
  'a service that is still starting is not rolled back': [
    /^end: service shop_web: slow\n./,
    STILL_STARTING,
    WITH_ROLLBACK,
  ],
  "the log of a project's new service is being read": ['wait', NEW_PROJECT_SERVICE, WITH_ROLLBACK],
  'that log has been read': ['rollBack: service shop_web: bad', earlier(1, NEW_PROJECT_SERVICE), WITH_ROLLBACK],
  'rolling back': ['run services', rollingBack(STEP_PENDING)],
  'rolled back': ['end and remove [net]', rollingBack(STEP_CONVERGED)],
  'the rollback has failed': ['end: service shop_web: worse', rollingBack(STEP_FAILED), WITH_ROLLBACK],
})

const dataRestore = (fields: Partial<proto.DataRestore>): Change =>
  deployment({ dataRestore: proto.DataRestore.create({ id: 'move', ...fields }) })

table('a rollback with data restores it before it judges the services', [], {
  'not committed': ['wait', dataRestore({})],
  'a volume is gone': [/^end: volume gone: .*\nNo service was changed/, dataRestore({ volumes: ['gone'] })],
  committed: ['applySteps', dataRestore({ committedAt: minutesAgo(0) })],
  restored: ['write 1', dataRestore({ committedAt: minutesAgo(0) }), step(STEP_APPLIED)],
  complete: ['run services', dataRestore({ isComplete: true }), step(STEP_APPLIED)],
})

const wants = (version: string): Change =>
  s.volume('db', { source: proto.VolumeSource.create({ version, isProvisional: true }) })
const CHANGED_PATH = deployment({
  paths: [proto.DeploymentPath.create({ volume: 'db', previousVersion: 'v1', version: 'v2' })],
})

table('the end waits for the files of writable paths', [CHANGED_PATH, rollingBack(STEP_CONVERGED)], {
  'no step mounts the volume': ['write 1', wants('v2')],
  'its home has not reported': ['wait', wants('v1')],
  'not even after a minute': [
    /^end and remove \[net\]: volume db has not got the earlier files yet/,
    wants('v1'),
    earlier(2, rollingBack(STEP_CONVERGED)),
  ],
})

for (const phase of ['copy', 'convert', 'import'])
  table(`the services wait for the phase ${phase}`, [WITH_ROLLBACK], {
    pending: [`start ${phase}`, phases(`${phase} services`)],
    running: [`run ${phase}`, phases(`${phase}:running services`)],
    succeeded: ['start services', phases(`${phase}:succeeded services`)],
    'failed, which needs no rollback': ['end: bad', phases(`${phase}:failed services`)],
    'cancelled by a restore of the swarm': [`skip ${phase}`, phases(`${phase}:running services`), CANCELLED],
  })

table('a phase after the services decides the result, and does not roll them back', [WITH_ROLLBACK, CONVERGED], {
  'the services are starting': ['run services', phases('services:running convert'), step(STEP_APPLIED)],
  'they have converged': ['succeed services', phases('services:running convert')],
  pending: ['start convert', phases('services:succeeded convert')],
  succeeded: ['end and remove []', phases('services:succeeded convert:succeeded')],
  failed: ['end: bad', phases('services:succeeded convert:failed')],
  'failed without a message': [
    'end: the phase convert has failed',
    project({ phases: [proto.DeploymentPhase.create({ name: 'convert', state: PhaseState.PHASE_FAILED })] }),
  ],
  'not while they roll back': ['run services', phases('services:running convert'), rollingBack(STEP_APPLIED)],
})

const later = (stepCount: number): Change =>
  put('deployment', proto.Deployment.create({ id: 'later', stack: 'shop', stepCount }))

table('the standby and the images follow the success, until a later deployment has steps', [CONVERGED, SUCCEEDED], {
  'the success does not wait for them': [
    'end and remove []',
    phases('services:running standby images'),
    inState(DeploymentState.DEPLOYMENT_RUNNING),
  ],
  'standby pending': ['start standby', phases('services:succeeded standby images')],
  'standby running': ['run standby', phases('services:succeeded standby:running images')],
  'standby failed': ['start images', phases('services:succeeded standby:failed images')],
  'images running': ['run images', phases('services:succeeded standby:succeeded images:running')],
  'images failed': ['done', phases('services:succeeded standby:succeeded images:failed')],
  'a later deployment': ['skip standby', phases('services:succeeded standby:running images'), later(1)],
  'a later one without steps': ['run standby', phases('services:succeeded standby:running images'), later(0)],
  cancelled: ['skip standby', phases('services:failed standby images'), CANCELLED],
})

table(
  'a deployment with a final state and no open phase is left alone',
  [],
  Object.fromEntries(
    (['SUCCEEDED', 'FAILED', 'ROLLED_BACK', 'ROLLBACK_FAILED', 'SUPERSEDED', 'CANCELLED'] as const).map((name) => [
      name,
      ['done', inState(DeploymentState[`DEPLOYMENT_${name}`])],
    ]),
  ),
)

const STOPPING = takeover(TakeoverState.TAKEOVER_STOPPING)
const DEPLOYING = all(takeover(TakeoverState.TAKEOVER_DEPLOYING), phases('takeover:succeeded services:running cleanup'))
const REMOVING = takeover(TakeoverState.TAKEOVER_REMOVING)
const UNDOING = takeover(TakeoverState.TAKEOVER_UNDOING)

table('a takeover removes its containers, or starts them again', [], {
  pending: ['start takeover', STOPPING, phases('takeover services cleanup')],
  'copying before the phase has started': [
    'start takeover',
    takeover(TakeoverState.TAKEOVER_COPYING),
    phases('takeover services cleanup'),
  ],
  stopping: ['run takeover', STOPPING, phases('takeover:running services cleanup')],
  copying: ['run takeover', takeover(TakeoverState.TAKEOVER_COPYING), phases('takeover:running services cleanup')],
  'the stop has failed': ['undo: bad', STOPPING, phases('takeover:failed services cleanup')],
  deploying: ['run services', DEPLOYING],
  deployed: ['succeed services', DEPLOYING, CONVERGED],
  'a service has failed': ['undo: service shop_web: bad', DEPLOYING, FAILED],
  'a service is still starting': ['rollBack: service shop_web: slow', DEPLOYING, STILL_STARTING, WITH_ROLLBACK],
  'rolled back': ['undo and remove [net]', DEPLOYING, rollingBack(STEP_CONVERGED)],
  undoing: ['run undo', UNDOING, phases('takeover:succeeded services:running cleanup undo:running'), FAILED],
  undone: ['end: bad', phases('takeover:failed services cleanup undo:succeeded')],
  'the undo has failed': ['end: bad', phases('takeover:failed services cleanup undo:failed')],
  'cleanup pending': ['start cleanup', DEPLOYING, phases('takeover:succeeded services:succeeded cleanup')],
  removing: ['run cleanup', REMOVING, phases('takeover:succeeded services:succeeded cleanup:running')],
  'a failed cleanup is no failure': ['end and remove []', phases('services:succeeded cleanup:failed'), CONVERGED],
  'a failure after the cleanup undoes nothing': [
    'end: bad',
    phases('services:succeeded cleanup:succeeded convert:failed'),
  ],
  'the containers of an earlier takeover': ['run cleanup', REMOVING, phases('cleanup:running services')],
  'undoing after a cancel': ['run undo', UNDOING, phases('takeover:skipped undo:running'), CANCELLED],
  'removing after another change': ['run cleanup', REMOVING, inState(DeploymentState.DEPLOYMENT_SUPERSEDED)],
  'undoing after the removal of its deployment': [
    'run undo',
    takeover(TakeoverState.TAKEOVER_UNDOING, 'gone'),
    CANCELLED,
  ],
  'cancelled by a restore of the swarm': ['dropTakeover', DEPLOYING, CANCELLED],
})

table('a rehearsal comes first, and a failed check rolls the services back', [REHEARSED], {
  pending: ['start rehearse', phases('rehearse services check')],
  running: ['run rehearse', phases('rehearse:running services check')],
  failed: ['end and remove [net]: bad', phases('rehearse:failed services check')],
  converged: ['succeed services', phases('rehearse:succeeded services:running check'), CONVERGED],
  checking: ['run check', phases('rehearse:succeeded services:succeeded check:running'), CONVERGED],
  checked: ['end and remove []', phases('rehearse:succeeded services:succeeded check:succeeded'), CONVERGED],
  'the check has failed': ['rollBack: bad', phases('rehearse:succeeded services:succeeded check:failed'), CONVERGED],
})

const STOP = phases('rehearse:succeeded stop:running services check release')
const updating = (text: string, fields: Partial<proto.Cutover> = {}): Change =>
  all(cutover(CutoverState.CUTOVER_UPDATING, fields), phases(`rehearse:succeeded stop:succeeded ${text}`))
const RELEASE = phases('stop:succeeded services:succeeded check:succeeded release:running')
const RESTORED = all(
  cutover(CutoverState.CUTOVER_ROLLING_BACK),
  phases('stop:succeeded services:failed check:skipped release:skipped restore:succeeded'),
  deployment({ error: 'bad' }),
)
const OUTDATED_TASK = all(
  s.service('shop_web', [], { image: 'new' }),
  s.task('shop_web.1', 'w1'),
  s.service('shop_web'),
)

table('a cutover is released, or undone with its data', [REHEARSED], {
  pending: ['start stop', phases('rehearse:succeeded stop services check release')],
  'not begun': ['run stop', STOP],
  closing: ['run stop', STOP, cutover(CutoverState.CUTOVER_CLOSING)],
  stopping: ['run stop', STOP, cutover(CutoverState.CUTOVER_STOPPING)],
  'stopping again after a failover': [
    'run stop',
    STOP,
    cutover(CutoverState.CUTOVER_STOPPING, { isRepeated: true }),
    FAILED_OVER,
  ],
  'taking the point': ['run stop', STOP, cutover(CutoverState.CUTOVER_TAKING_POINT)],
  'the stop has failed': [
    'end and remove [net]: bad',
    phases('stop:failed services check release'),
    cutover(CutoverState.CUTOVER_STOPPING),
  ],
  stopped: ['start services', updating('services check release')],
  updating: ['run services', updating('services:running check release')],
  'a service has failed': ['restore: service shop_web: bad', updating('services:running check release'), FAILED],
  'a service is still starting': [
    'restore: service shop_web: slow',
    updating('services:running check release'),
    STILL_STARTING,
  ],
  'a failover during the update': [
    /^restore as interrupted: .* failed over/,
    updating('services:running check release'),
    FAILED_OVER,
  ],
  'a failover during the checks': [
    /^restore as interrupted/,
    updating('services:succeeded check:running release'),
    FAILED_OVER,
  ],
  'a failover after the checks': [
    /^restore as interrupted/,
    updating('services:succeeded check:succeeded release:running'),
    FAILED_OVER,
  ],
  'a forced cancel': [
    'restore as interrupted: it was cancelled',
    updating('services check release', { isForced: true }),
  ],
  checking: ['run check', updating('services:succeeded check:running release')],
  'the check has failed': ['restore: bad', updating('services:succeeded check:failed release')],
  checked: ['start release', updating('services:succeeded check:succeeded release')],
  releasing: ['run release', RELEASE, cutover(CutoverState.CUTOVER_UPDATING)],
  syncing: ['run release', RELEASE, cutover(CutoverState.CUTOVER_SYNCING)],
  'a failover while syncing restores nothing': [
    'run release',
    RELEASE,
    cutover(CutoverState.CUTOVER_SYNCING),
    FAILED_OVER,
  ],
  released: [
    'end and remove []',
    phases('stop:succeeded services:succeeded check:succeeded release:succeeded'),
    cutover(CutoverState.CUTOVER_RELEASED),
    CONVERGED,
  ],
  monitoring: ['run monitor', phases('release:succeeded monitor:running'), cutover(CutoverState.CUTOVER_RELEASED)],
  'the error limit is exceeded after the release, so the data stays': [
    'rollBack: bad',
    phases('release:succeeded monitor:failed'),
    cutover(CutoverState.CUTOVER_RELEASED),
  ],
  restoring: [
    'run restore',
    phases('stop:succeeded services:failed restore:running'),
    cutover(CutoverState.CUTOVER_RESTORING),
  ],
  restored: ['rollBack: bad', RESTORED],
  'rolling back': ['run services', RESTORED, rollingBack(STEP_APPLIED)],
  'a task of the undone revision is left': ['write 1', RESTORED, rollingBack(STEP_CONVERGED), OUTDATED_TASK],
  'rolled back': ['end and remove [net]', RESTORED, rollingBack(STEP_CONVERGED)],
})
