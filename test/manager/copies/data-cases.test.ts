// Which data a copy gets and where, and which data its removal deletes (docs/internals/copies.md).
import * as proto from '#proto'
import { PhaseState, ProjectCopyState } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { planData } from '../../../src/manager/copies/data-plan.js'
import { advanceRemoval } from '../../../src/manager/deployments/copy-removal.js'
import { beginCopyRemoval, copyOf, dataOfStack, discardPartialCopy } from '../../../src/manager/projects/copy-record.js'
import type { Transaction } from '../../../src/manager/store/index.js'
import { type NodeCall, runStep } from '../support/leader-step.js'
import { copyRecord, DATA, data, GROUP, member, network, SHOP, UNSIZED } from '../support/project.js'
import { type ServiceOptions, serviceSpec } from '../support/service-spec.js'
import * as s from '../support/state.js'
import { all, type Change, GIB, mount } from '../support/state.js'
import { type Cases, testTable } from '../support/table.js'

const NODES = ['m1', 'w1', 'w2', 'w3']
const memory = (id: string, gib: number): Change =>
  s.reports(id, { resources: proto.Resources.create({ memoryBytes: gib * GIB }) })
const space = (id: string, gib: number): Change => s.reports(id, { volumeFreeBytes: gib * GIB })
const ROOM = NODES.flatMap((id) => [memory(id, 4), space(id, 100)])
const STANDBY = s.volume(GROUP, { standby: proto.VolumeStandby.create({ nodeId: 'w2', copyId: 'standby' }) })
const deployer = (...stacks: string[]) => proto.Caller.create({ user: 'ci', role: proto.UserRole.DEPLOYER, stacks })

interface Request {
  readonly caller?: proto.Caller
  readonly db?: ServiceOptions
  /** The peak memory of a task of shop_db. */
  readonly usedGib?: number
}

/** Tests the node of the copy "test" of shop, or the obstacles. Its second service mounts another volume if the source has that. */
const testPlan = (title: string, { caller, db, usedGib = 0 }: Request, cases: Cases): void =>
  testTable(
    title,
    [...SHOP, ...ROOM],
    (tx) => {
      const specs = [
        serviceSpec('test_db', { volumes: ['test_db'], ...db }),
        serviceSpec('test_web', { volumes: ['test_files'] }),
      ]
      const request = proto.DeployRequest.create({
        stack: 'test',
        caller: caller ?? null,
        services: specs.map((spec) => proto.DeployedService.create({ spec })),
        project: proto.ProjectRequest.create({ copy: proto.CopyRequest.create({ source: 'shop' }) }),
      })
      const { planned, obstacles, warnings } = planData(tx, request, new Map([['shop_db', usedGib * GIB]]))
      return obstacles.join('\n') || [planned.nodeId, ...warnings.map(({ Code }) => Code)].join(' ')
    },
    cases,
  )

const TAKEN = (name: string): RegExp => new RegExp(`^the copy needs the name ${name} for a volume, which is taken`)
testPlan(
  "a copy gets all data of one instant, and overwrites nobody's volume",
  {},
  {
    'on the home': ['w1'],
    "on the standby's node": ['w2', STANDBY],
    'that node is down': ['w1', STANDBY, s.down('w2')],
    'that node is too old': ['w1', STANDBY, s.lacks('w2', 'project-copies')],
    'that node is full': ['w1', STANDBY, space('w2', 0.1)],
    'all nodes are full': [/^no node can have test_data.group/, ...NODES.map((id) => space(id, 0.1))],
    'the home is down': [/is not available on w1/, s.down('w1')],
    'the home is too old': [/is on w1: upgrade/, s.lacks('w1', 'project-copies')],
    'no size': [/has no size/, data(UNSIZED)],
    'the second service has data elsewhere': [
      /^no restore point has all of/,
      s.home('shop_files', 'w1'),
      s.labelled('shop_files', { [STACK_LABEL]: 'shop' }),
    ],
    "another stack has the group's name": [
      TAKEN('test_data.group'),
      s.labelled('test_data.group', { [STACK_LABEL]: 'blog' }),
    ],
    "another stack has a member's name": [TAKEN('test_db'), s.labelled('test_db', { [STACK_LABEL]: 'blog' })],
    'only a node has that name': [TAKEN('test_db'), s.copy('w3', 'test_db')],
    'the earlier copy has that name': [
      'w1',
      s.labelled('test_db', { [STACK_LABEL]: 'test' }),
      s.copy('w3', 'test_db', { stack: 'test' }),
    ],
    'two members would get one name': [
      TAKEN('test_db'),
      s.group(GROUP, 'w1', ['shop_db', 'shop-db']),
      s.currentCopy('w1', GROUP, { members: ['shop_db', 'shop-db'], ...s.sized() }),
    ],
  },
)

testPlan(
  'a smaller copy has to fit the data',
  { db: { volumeLabels: { 'shoal.size': '256M' } } },
  {
    'it does': ['w1'],
    'it does not': [
      /more than the copy's size/,
      s.currentCopy('w1', GROUP, { members: ['shop_db'], ...s.sized({ usedBytes: GIB / 2 }) }),
    ],
  },
)

testPlan(
  'a deployer of only the copy gets no data',
  { caller: deployer('test') },
  { refused: [/^refused: .*not a deployer of stack shop/] },
)
testPlan(
  'a deployer needs each member of the group',
  { caller: deployer('test', 'shop') },
  {
    'all are its own': ['w1'],
    "the second is another stack's": [
      /^refused: .*blog_db/,
      s.volume('blog_db', { group: GROUP }),
      s.labelled('blog_db', { [STACK_LABEL]: 'blog' }),
      s.currentCopy('w1', GROUP, { members: ['shop_db', 'blog_db'], ...s.sized() }),
    ],
  },
)

const ONLY_W2 = ['m1', 'w1', 'w3'].map((id) => space(id, 0.1))
const PRODUCTION = all(member('shop_db', [mount('shop_db', DATA)]), s.task('shop_db.1', 'w1'))
testPlan(
  'each replica of a copy needs its memory, and leaves that of a failover alone',
  { db: { replicas: 2 }, usedGib: 1.5 },
  {
    'both fit on the home': ['w1'],
    'production leaves room for only one there': ['m1', PRODUCTION],
    "the standby's node keeps room for the failover": ['m1', PRODUCTION, STANDBY],
    'only that node is left': ['w2 failover_disarmed', PRODUCTION, STANDBY, ...ONLY_W2],
    'no node has room for both': [/its tasks need 3/, ...NODES.map((id) => memory(id, 2))],
  },
)

testTable(
  "the removal of a copy deletes only the copy's data",
  [...SHOP, s.home('test_db', 'w2'), s.labelled('test_db', { [STACK_LABEL]: 'test' })],
  (tx) => {
    const { volumes, copies } = dataOfStack(tx, 'test')
    return [...volumes.map(({ id }) => id), ...copies.map(({ node, copy }) => `${copy.name} on ${node.id}`)].sort()
  },
  {
    'its volume': [['test_db', 'test_db on w2']],
    'a volume that only a node has': [
      ['test_cache on w3', 'test_db', 'test_db on w2'],
      s.copy('w3', 'test_cache', { stack: 'test' }),
    ],
    "another stack's volumes with its prefix": [
      ['test_db', 'test_db on w2'],
      s.labelled('test_eu_db', { [STACK_LABEL]: 'test_eu' }),
      s.copy('w3', 'test_db', { id: 'other' }),
    ],
  },
)

const removal = (title: string, stack: string, caller: proto.Caller | null, expected: unknown): void =>
  testTable(
    title,
    [...SHOP, copyRecord('test')],
    (tx) => {
      beginCopyRemoval(tx, stack, caller)
      return copyOf(tx, stack)!.state
    },
    { [stack]: [expected] },
  )
removal('its deployer may remove a copy', 'test', deployer('test'), ProjectCopyState.PROJECT_COPY_REMOVING)
removal('another deployer may not', 'test', deployer('shop'), /^refused: .*not a deployer/)
removal('a project is not removed as a copy', 'shop', null, /^refused: stack shop is no copy/)

const ended = (state: PhaseState, moveId: string): Change =>
  s.put(
    'deployment',
    proto.Deployment.create({
      id: 'd',
      stack: 'test',
      project: proto.ProjectDeployment.create({
        copy: proto.PlannedCopy.create({ moveId }),
        phases: [proto.DeploymentPhase.create({ name: 'copy', state })],
      }),
    }),
  )
const { PROJECT_COPY_EMPTY, PROJECT_COPY_READY, PROJECT_COPY_CLEARING, PROJECT_COPY_REMOVING } = ProjectCopyState
testTable(
  'a deployment that ends discards only data that it has copied in part',
  [copyRecord('test', { state: PROJECT_COPY_READY })],
  (tx) => {
    discardPartialCopy(tx, tx.get('deployment', 'd')!)
    return copyOf(tx, 'test')!.state
  },
  {
    'in part': [PROJECT_COPY_CLEARING, ended(PhaseState.PHASE_FAILED, 'move')],
    complete: [PROJECT_COPY_READY, ended(PhaseState.PHASE_SUCCEEDED, 'move')],
    'not begun': [PROJECT_COPY_READY, ended(PhaseState.PHASE_FAILED, '')],
    'the copy is being removed': [
      PROJECT_COPY_REMOVING,
      ended(PhaseState.PHASE_FAILED, 'move'),
      copyRecord('test', { state: PROJECT_COPY_REMOVING }),
    ],
  },
)

/** Runs the next step of the removal of the copy "test", and returns what it has changed. */
async function nextRemoval(tx: Transaction): Promise<string[]> {
  const events: string[] = []
  const answer = ({ nodeId, path }: NodeCall): object => {
    events.push(`${nodeId}: ${path}`)
    return nodeId === 'w3' ? { error: 'a container uses it' } : {}
  }
  const before = tx.list('volume')
  await runStep(tx, { events, answer }, ({ modules, signal }) => advanceRemoval(modules, 'test', signal))
  for (const { id, move } of before)
    if (!tx.get('volume', id)) events.push(`remove volume ${id}`)
    else if (move && !tx.get('volume', id)!.move) events.push(`cancel the move of ${id}`)
  for (const { id, state } of tx.list('deployment'))
    if (state === proto.DeploymentState.DEPLOYMENT_CANCELLED) events.push(`cancel deployment ${id}`)
  if (!copyOf(tx, 'test')) events.push('remove the record')
  else if (copyOf(tx, 'test')!.state === PROJECT_COPY_EMPTY) events.push('the copy is empty')
  return events
}

const TEST_GROUP = all(
  s.group('test_data.group', 'w2', ['test_db', 'test_files']),
  ...['test_data.group', 'test_db', 'test_files'].map((name) => s.labelled(name, { [STACK_LABEL]: 'test' })),
)
const DELETE_GROUP = ['test_db', 'test_files'].map((name) => `w2: volumes/remove?stack=test&name=${name}`)
const CLEARING = copyRecord('test', { state: PROJECT_COPY_CLEARING, nodeId: 'w2' })
const deploying = (stack: string): Change =>
  s.put(
    'deployment',
    proto.Deployment.create({ id: stack, stack, isCurrent: true, state: proto.DeploymentState.DEPLOYMENT_RUNNING }),
  )
/** The removed service test_db has an ended task, and this one on w1. */
const lastTask = (fields: Partial<proto.Task>): Change =>
  all(
    member('test_db', [mount('test_db')]),
    s.task('test_db.1', 'w2', s.ENDED),
    s.task('test_db.2', 'w1', fields),
    s.serviceFields('test_db', { pendingDelete: true }),
  )
const TRANSFER = s.reports('w2', { volumeTransfers: [proto.VolumeTransfer.create({ copyId: `${GROUP}-moved` })] })
const END = ['remove network test_default', 'remove the record']

testTable(
  'a copy stays sealed until its tasks and its data are gone, and its source loses nothing',
  [
    all(...SHOP, s.task('shop_db.1', 'w1'), deploying('shop'), network('test_default')),
    copyRecord('test', { state: PROJECT_COPY_REMOVING, nodeId: 'w2' }),
  ],
  nextRemoval,
  {
    'its deployment ends first': [['cancel deployment test'], deploying('test'), member('test_web')],
    'then its services go': [
      ['remove service test_db', 'remove service test_web'],
      all(TEST_GROUP, member('test_db'), member('test_web')),
    ],
    'then a move ends': [['cancel the move of test_data.group'], TEST_GROUP, s.moving('test_data.group', 'w1')],
    'the second replica still runs': [[], TEST_GROUP, lastTask(s.STOPPING)],
    'it has ended': [DELETE_GROUP, TEST_GROUP, lastTask(s.ENDED)],
    'its node is down': [DELETE_GROUP, TEST_GROUP, lastTask(s.STOPPING), s.down('w1')],
    'another stack mounts a member of its group': [
      /^refused: service blog_web mounts volume test_data.group/,
      all(TEST_GROUP, member('blog_web', [mount('test_files')])),
    ],
    'it mounts one that only a node has': [
      /^refused: service blog_web mounts volume test_cache/,
      all(s.copy('w1', 'test_cache', { stack: 'test' }), member('blog_web', [mount('test_cache')])),
    ],
    'a retired copy goes by its id': [
      ['w1: volume-copies/remove?id=former', 'w2: volumes/remove?stack=test&name=test_db'],
      s.copy('w1', 'test_db', { id: 'former', stack: 'test', state: proto.CopyState.COPY_RETIRED }),
      s.copy('w2', 'test_db', { stack: 'test' }),
    ],
    'a node refuses': [/^refused: failed to remove volume test_db on w3/, s.copy('w3', 'test_db', { stack: 'test' })],
    'a node with its data is down': [/^refused: w1 has data/, s.copy('w1', 'test_db', { stack: 'test' }), s.down('w1')],
    'the node of its transfer is down': [/^refused: w2 has data/, s.down('w2')],
    'the nodes have deleted the data': [
      ['test_data.group', 'test_db', 'test_files'].map((name) => `remove volume ${name}`),
      all(TEST_GROUP, s.emptyDisk('w2')),
    ],
    'its transfer has not ended': [[], TRANSFER],
    "that transfer is another volume's move": [END, TRANSFER, s.moving(GROUP, 'w2')],
    'nothing else is left': [END],
    'new data leaves its deployment and its network': [['the copy is empty'], CLEARING, deploying('test')],
  },
)
