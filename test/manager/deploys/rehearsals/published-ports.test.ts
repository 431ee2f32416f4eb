// When a published port keeps a failed update from being undone with its data, and which tasks get closed ports.
import * as proto from '#proto'
import { CutoverState, DeploymentState } from '#proto'
import { restoreObstacle } from '../../../../src/manager/deploys/rehearsals/restore-obstacles.js'
import { specsOf } from '../../../../src/manager/deploys/stacks/revisions.js'
import { mustClosePorts } from '../../../../src/manager/project-policy/index.js'
import { type Change, put, service, task } from '../../support/state.js'
import { testTable } from '../../support/table.js'

const PORT = put('service', proto.Service.create({ id: 'shop_web' }), ({ spec }) => ({
  spec: { ...spec!, endpoint: proto.EndpointSpec.create({ ports: [proto.PortConfig.create({ publishedPort: 22 })] }) },
}))
const SETTING = put(
  'projectRecord',
  proto.ProjectRecord.create({ id: 'shop', manifest: proto.ProjectManifest.create({ settings: '{"rehearse":true}' }) }),
)

testTable(
  'a published port is no obstacle if the project has the setting, and all nodes can close it',
  [service('shop_web')],
  (tx) => restoreObstacle(tx, 'shop', specsOf(tx, 'shop')),
  {
    'no setting': [/^shop_web publishes port 22, .*`shoal protect --rehearse`/, PORT],
    'the setting': ['', PORT, SETTING],
  },
)

function cutover(state: CutoverState, fields: Partial<proto.Deployment> = {}, hasSetting = true): Change {
  const rehearsal = proto.Rehearsal.create({ hasSetting, cutover: proto.Cutover.create({ state }) })
  const project = proto.ProjectDeployment.create({ rehearsal })
  return put('deployment', proto.Deployment.create({ id: 'd', stack: 'shop', project, ...fields }))
}

testTable(
  "only a stack's own cutover closes its ports, with the setting and until its end",
  [service('shop_web'), task('shop_web.1', 'w1')],
  (tx) => mustClosePorts(tx, tx.get('task', 'shop_web.1')!),
  {
    updating: [true, cutover(CutoverState.CUTOVER_UPDATING)],
    syncing: [true, cutover(CutoverState.CUTOVER_SYNCING)],
    released: [false, cutover(CutoverState.CUTOVER_RELEASED)],
    ended: [false, cutover(CutoverState.CUTOVER_ROLLING_BACK, { state: DeploymentState.DEPLOYMENT_ROLLED_BACK })],
    'another stack': [false, cutover(CutoverState.CUTOVER_UPDATING, { stack: 'blog' })],
    'no setting': [false, cutover(CutoverState.CUTOVER_UPDATING, {}, false)],
  },
)
