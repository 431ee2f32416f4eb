// When `shoal.domain.max-error-rate` applies to the update of a service.
import test from 'ava'
import {
  Cutover,
  CutoverState,
  Deployment,
  DeploymentPhase,
  DeploymentState,
  Meta,
  PhaseState,
  ProjectDeployment,
  Rehearsal,
  Service,
  Timestamp,
  UpdateState,
  UpdateStatus,
} from '#proto'
import { hasLimitedUpdate } from '../../../src/manager/releases/error-limit.js'
import type { ReadView } from '../../../src/manager/store/index.js'
import { serviceSpec } from '../support/service-spec.js'
import { LIMIT } from './site.js'

const { UPDATE_UPDATING, UPDATE_COMPLETED, ROLLBACK_STARTED } = UpdateState
const { CUTOVER_UPDATING, CUTOVER_RELEASED } = CutoverState
const { PHASE_PENDING, PHASE_RUNNING, PHASE_SUCCEEDED } = PhaseState

const deployment = (cutover: CutoverState, monitor: PhaseState, change: Partial<Deployment> = {}): Deployment =>
  Deployment.create({
    stack: 'shop',
    state: DeploymentState.DEPLOYMENT_RUNNING,
    meta: Meta.create({ createdAt: Timestamp.create({ seconds: 100 }) }),
    project: ProjectDeployment.create({
      phases: [DeploymentPhase.create({ name: 'monitor', state: monitor })],
      rehearsal: Rehearsal.create({ cutover: Cutover.create({ state: cutover }) }),
    }),
    ...change,
  })
const monitoring = deployment(CUTOVER_RELEASED, PHASE_RUNNING)

const CASES: readonly [string, UpdateState, Deployment[], boolean, startedSeconds?: number][] = [
  ['an ordinary update', UPDATE_UPDATING, [], true],
  ['a rollback', ROLLBACK_STARTED, [], false],
  ['an update that has completed', UPDATE_COMPLETED, [], false],
  ['an update whose routes are closed', UPDATE_UPDATING, [deployment(CUTOVER_UPDATING, PHASE_PENDING)], false],
  [
    "an update beside another stack's cutover",
    UPDATE_UPDATING,
    [deployment(CUTOVER_UPDATING, PHASE_PENDING, { stack: 'blog' })],
    true,
  ],
  ['an update whose routes have opened', UPDATE_COMPLETED, [monitoring], true],
  ['an update from before the monitored deploy', UPDATE_COMPLETED, [monitoring], false, 99],
  ['an update that has been monitored', UPDATE_COMPLETED, [deployment(CUTOVER_RELEASED, PHASE_SUCCEEDED)], false],
]

for (const [name, state, deployments, expected, seconds = 101] of CASES)
  test(`the limit ${expected ? 'applies' : 'does not apply'} to ${name}`, (t) => {
    const service = Service.create({
      spec: serviceSpec('shop_web', { labels: { 'shoal.domain': 'shop.test', [LIMIT]: '5%' } }),
      updateStatus: UpdateStatus.create({ state, startedAt: Timestamp.create({ seconds }) }),
    })
    t.is(hasLimitedUpdate({ list: () => deployments } as unknown as ReadView, service), expected)
  })
