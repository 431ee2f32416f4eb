import {
  Deployment,
  DeploymentOptions,
  DeploymentState,
  DeploymentStep,
  StepAction,
  StepState,
  type Task,
  TaskState,
} from '#proto'
import {
  type ConditionReason,
  type ServiceCondition,
  stateOfReason,
} from '../../../../src/common/rules/service-condition.js'
import { planDeployment } from '../../../../src/manager/deploys/stacks/plan.js'
import { errorOfSteps } from '../../../../src/manager/deploys/stacks/steps.js'
import { serviceSpec } from '../../support/service-spec.js'
import {
  all,
  type Change,
  down,
  ENDED,
  inState,
  mount,
  put,
  service,
  serviceFields,
  task,
} from '../../support/state.js'
import { testTable } from '../../support/table.js'

const { STEP_CREATE, STEP_UPDATE, STEP_KEEP, STEP_REMOVE } = StepAction
const { STEP_APPLIED, STEP_CONVERGED, STEP_FAILED } = StepState
const step = (name: string, fields: Partial<DeploymentStep>): Change =>
  put('deploymentStep', DeploymentStep.create({ id: name, name, action: STEP_UPDATE }), () => fields)
const needs = (condition: string, isOptional = false): Change =>
  step('s_web', { dependencies: [{ name: 's_db', condition: `service_${condition}`, isOptional }] })
const APPLIED = [step('s_db', { state: STEP_APPLIED })]
const kept = (wasStable: boolean): Change => step('s_db', { action: STEP_KEEP, wasStable })
const withTimeout = (state: DeploymentState = DeploymentState.DEPLOYMENT_RUNNING): Change =>
  put(
    'deployment',
    Deployment.create({ id: 'd', stack: 's', state, options: DeploymentOptions.create({ timeoutMs: 1000 }) }),
  )

/** The next steps, while the service s_db has two replicas and this condition. */
const planned =
  (reason: ConditionReason, counts: Partial<ServiceCondition> = {}, elapsedMs = 2000): Change =>
  (tx) => {
    const none = {
      specVersion: 0,
      started: 0,
      running: 0,
      stable: 0,
      serving: 0,
      completed: 0,
      stopping: 0,
      lastError: '',
    }
    const condition = { ...none, state: stateOfReason(reason), reason, message: reason, desired: 2, ...counts }
    const deployment = tx.get('deployment', 'd') ?? Deployment.create({ stack: 's' })
    const { ended, ready } = planDeployment({
      view: tx,
      deployment,
      steps: tx.list('deploymentStep'),
      conditions: new Map([['s_db', condition]]),
      nowMs: 0,
      elapsedMs,
      blockedMs: () => elapsedMs,
    })
    const line = (verb: string, { name, message }: DeploymentStep): string =>
      `${verb} ${name}${message && `: ${message}`}`
    return [
      ...ended.map((s) =>
        line(s.state === STEP_CONVERGED ? 'converged' : s.state === STEP_FAILED ? 'failed' : 'skipped', s),
      ),
      ...ready.map((s) => line('apply', s)),
    ].join(', ')
  }

testTable('a deploy while a service is starting', APPLIED, planned('starting', { started: 2 }), {
  started: ['apply s_web', needs('started')],
  healthy: ['', needs('healthy')],
  'unchanged, but none serves': ['', kept(true), needs('healthy')],
  timeout: [/^failed s_db: timeout: 0 of 2/, withTimeout()],
  'a rollback has none': ['', withTimeout(DeploymentState.DEPLOYMENT_ROLLING_BACK)],
  'another was removed': ['failed s_web: it was removed during the deploy', step('s_web', { state: STEP_APPLIED })],
})
const ALL_UP = { started: 2, running: 2, serving: 2, stable: 1 }
testTable('a deploy while a service is monitored', APPLIED, planned('monitoring', ALL_UP), {
  healthy: ['apply s_web', needs('healthy')],
  completed: ['', needs('completed_successfully')],
  unchanged: ['converged s_db', kept(true)],
})
testTable('a deploy while a service is updating', APPLIED, planned('updating', ALL_UP), {
  healthy: ['', needs('healthy')],
  'an earlier update': ['', kept(false), needs('healthy')],
  unchanged: ['apply s_web', kept(true), needs('healthy')],
})
testTable('a deploy while a service is rolling back', APPLIED, planned('rolling_back', ALL_UP), {
  started: ['', needs('started')],
  unchanged: ['', kept(true)],
})
testTable('a deploy while one replica has no node', APPLIED, planned('unschedulable', { ...ALL_UP, running: 1 }), {
  updated: ['', needs('started')],
  'as before': ['apply s_web', kept(false), needs('healthy')],
  'it has worked': ['converged s_db: s_db is unchanged, and has 1 of 2 tasks: unschedulable', kept(true)],
})
testTable(
  'a deploy that stays blocked names the nodes that are down',
  APPLIED,
  planned('unschedulable', {}, 3_600_000),
  {
    none: ['failed s_db: unschedulable', kept(false), needs('healthy')],
    one: [/unschedulable; node w1 is down$/, down('w1')],
    two: [/; nodes w1, w2 are down$/, down('w1'), down('w2')],
    six: [/w5 and 1 more are down$/, ...[1, 2, 3, 4, 5, 6].map((i) => down(`w${i}`))],
  },
)
testTable('a deploy of a stopped service', APPLIED, planned('stopped'), {
  alone: ['converged s_db'],
  required: [/^failed s_db: it is stopped/, needs('started')],
  optional: ['converged s_db', needs('started', true)],
})
testTable('a deploy while a job runs', APPLIED, planned('job_running', { running: 1 }), {
  'its own': [''],
  'an earlier run': ['converged s_db', kept(false)],
  'which a service needs': ['', kept(false), needs('completed_successfully')],
})
testTable('a deploy waits for a stable service that has to complete', APPLIED, planned('stable', ALL_UP), {
  completed: ['', needs('completed_successfully')],
})

const leaving = (name: string, mounts = [mount('db')], fields: Partial<Task> = {}): Change =>
  all(service(name, mounts), task(`${name}.1`, 'w1', fields), serviceFields(name, { pendingDelete: true }))
const CREATED = step('s_new', { action: STEP_CREATE })
testTable('a new service waits for the removed ones that may have its volumes', [CREATED], planned('stable'), {
  'to be removed': [
    'apply s_old',
    step('s_old', { action: STEP_REMOVE, previousSpec: serviceSpec('s_old', { volumes: ['db'] }) }),
  ],
  stopping: ['', leaving('s_old')],
  'an update does not wait': ['apply s_web', leaving('s_old'), step('s_web', {})],
  timeout: [/^skipped s_new: timeout: earlier tasks/, leaving('s_old'), withTimeout()],
  'no volumes': ['apply s_new', leaving('s_old', [])],
  'another stack': ['apply s_new', leaving('blog_old')],
  stopped: ['apply s_new', leaving('s_old', undefined, ENDED)],
  'never started': ['apply s_new', leaving('s_old', undefined, inState(TaskState.TASK_PREPARING))],
  down: ['apply s_new', leaving('s_old'), down('w1')],
})
testTable('after a minute, a new service starts with a warning', [CREATED], planned('stable', {}, 61_000), {
  stopping: [/^apply s_new: deploying although/, leaving('s_old')],
})

testTable(
  'the error of a deploy names each service that has failed by itself',
  [],
  (tx) => errorOfSteps(tx.list('deploymentStep')),
  {
    'without a message': [/^service s_db/, step('s_db', { state: STEP_FAILED })],
    'skipped for a dependency': ['', step('s_db', { state: StepState.STEP_SKIPPED })],
    refused: ['service s_db: no port', step('s_db', { state: StepState.STEP_SKIPPED, message: 'no port' })],
    'a warning': ['', step('s_db', { state: STEP_CONVERGED, message: 'unchanged' })],
    many: [/and 2 more services$/, ...Array.from({ length: 52 }, (_, i) => step(`s_${i}`, { state: STEP_FAILED }))],
  },
)
