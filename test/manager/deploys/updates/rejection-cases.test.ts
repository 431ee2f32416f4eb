// Which images a deployment's end keeps from scheduled updates (docs/internals/updates.md, "Tags").
import * as proto from '#proto'
import { DeploymentState, RehearsalResult, StepAction, StepState } from '#proto'
import { DECLARED_IMAGE_LABEL } from '../../../../src/common/rules/project-images.js'
import { rejectImages } from '../../../../src/manager/deploys/updates/rejections.js'
import { copyRecord, settings } from '../../support/project.js'
import { serviceSpec } from '../../support/service-spec.js'
import { all, type Change, put } from '../../support/state.js'
import { testTable } from '../../support/table.js'

const { DEPLOYMENT_SUCCEEDED, DEPLOYMENT_FAILED, DEPLOYMENT_ROLLED_BACK, DEPLOYMENT_ROLLBACK_FAILED } = DeploymentState

const specOf = (name: string, digest: string): proto.ServiceSpec =>
  serviceSpec(`shop_${name}`, { image: `${name}:1@${digest}`, labels: { [DECLARED_IMAGE_LABEL]: `${name}:1` } })
const step = (index: number, name: string, fields: Partial<proto.DeploymentStep> = {}): Change =>
  put('deploymentStep', proto.DeploymentStep.create({ id: `d/${index}` }), () => ({
    name: `shop_${name}`,
    action: StepAction.STEP_UPDATE,
    state: StepState.STEP_FAILED,
    spec: specOf(name, 'new'),
    previousSpec: specOf(name, 'old'),
    ...fields,
  }))
const ended = (state: DeploymentState, fields: Partial<proto.Deployment> = {}): Change =>
  put('deployment', proto.Deployment.create({ id: 'd', stack: 'shop', stepCount: 2, state, ...fields }))
const rehearsed = (fields: Partial<proto.Rehearsal>): Change =>
  ended(DEPLOYMENT_FAILED, { project: proto.ProjectDeployment.create({ rehearsal: proto.Rehearsal.create(fields) }) })
const BOTH = 'db:1@new web:1@new'
const SKIPPED = step(1, 'web', { state: StepState.STEP_SKIPPED })

testTable(
  'each image of a revision that has failed by itself is rejected, and each one that a rollback replaces',
  [settings({}), step(0, 'db'), step(1, 'web')],
  (tx) => {
    rejectImages(tx, tx.get('deployment', 'd')!)
    const tags = tx.get('projectRecord', 'shop')!.updates?.tags ?? []
    return tags
      .flatMap(({ image, digests }) =>
        digests.flatMap(({ digest, isSkipped }) => (isSkipped ? `${image}@${digest}` : [])),
      )
      .join(' ')
  },
  {
    succeeded: ['', ended(DEPLOYMENT_SUCCEEDED)],
    cancelled: ['', ended(DeploymentState.DEPLOYMENT_CANCELLED)],
    failed: [BOTH, ended(DEPLOYMENT_FAILED)],
    'rolled back': [BOTH, ended(DEPLOYMENT_ROLLED_BACK)],
    'its rollback has failed too': [BOTH, ended(DEPLOYMENT_ROLLBACK_FAILED)],
    'the second image has not changed': [
      'db:1@new',
      ended(DEPLOYMENT_FAILED),
      step(1, 'web', { spec: specOf('web', 'old') }),
    ],
    'the second image has not run': ['db:1@new', ended(DEPLOYMENT_FAILED), SKIPPED],
    'it has run on a copy': [BOTH, all(rehearsed({ result: RehearsalResult.REHEARSAL_FAILED }), SKIPPED)],
    'no copy could tell': ['', rehearsed({ result: RehearsalResult.REHEARSAL_NOT_REHEARSED })],
    'a host has failed meanwhile': [
      '',
      rehearsed({ result: RehearsalResult.REHEARSAL_UNDONE_WITH_DATA, isInterrupted: true }),
    ],
    'a rollback': [
      'db:1@old web:1@old',
      ended(DEPLOYMENT_SUCCEEDED, { options: proto.DeploymentOptions.create({ rollbackTo: 1 }) }),
    ],
    'a rollback replaces an image without a digest': [
      'db:1@old',
      ended(DEPLOYMENT_SUCCEEDED, { options: proto.DeploymentOptions.create({ rollbackTo: 1 }) }),
      step(1, 'web', { previousSpec: serviceSpec('shop_web') }),
    ],
    'the stack is a copy': ['', ended(DEPLOYMENT_FAILED), copyRecord('shop')],
  },
)
