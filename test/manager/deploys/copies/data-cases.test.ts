// Which data a copy gets and where, and which data its removal deletes (docs/internals/copies.md).
import * as proto from '#proto'
import { PhaseState, ProjectCopyState } from '#proto'
import { STACK_LABEL } from '../../../../src/common/index.js'
import { planData } from '../../../../src/manager/deploys/copies/data-plan.js'
import { advanceRemoval } from '../../../../src/manager/deploys/deployments/copy-removal.js'
import {
  beginCopyRemoval,
  copyNamesOf,
  copyOf,
  dataOfStack,
  discardPartialCopy,
  hostnamesForCopy,
  recordCopyName,
} from '../../../../src/manager/deploys/projects/copy-record.js'
import type { Store, Transaction } from '../../../../src/manager/store/index.js'
import { type NodeCall, runStep } from '../../support/leader-step.js'
import {
  copyRecord,
  DATA,
  data,
  GROUP,
  member,
  network,
  oneOffService,
  oneOffTask,
  SHOP,
  UNSIZED,
} from '../../support/project.js'
import { type ServiceOptions, serviceSpec } from '../../support/service-spec.js'
import * as s from '../../support/state.js'
import { all, type Change, GIB, mount } from '../../support/state.js'
import { type Cases, testTable } from '../../support/table.js'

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
    'that node is full': ['w1', STANDBY, space('w2', 0.1)],
    'all nodes are full': [/^no node can have test_data.group/, ...NODES.map((id) => space(id, 0.1))],
    'the home is down': [/is not available on w1/, s.down('w1')],
    'no size': [/has no size/, data(UNSIZED)],
    'the second service has data elsewhere': [
      /^no restore point has all of/,
      s.home('shop_files', 'w1'),
      s.labelled('shop_files', { [STACK_LABEL]: 'shop' }),
    ],
    'the source has a volume that the copy does not mount': [
      'w1',
      s.home('shop_logs', 'w1'),
      s.labelled('shop_logs', { [STACK_LABEL]: 'shop' }),
    ],
    'the second service has a volume without data': ['w1', s.labelled('shop_files', { [STACK_LABEL]: 'shop' })],
    'only a node has that name, from the earlier copy': ['w1', s.copy('w3', 'test_db', { stack: 'test' })],
    'a member of the source has a name of the copy': [
      TAKEN('test_db'),
      s.currentCopy('w1', GROUP, { members: ['shop_db', 'test_db'], ...s.sized() }),
      s.volume('test_db', { group: GROUP }),
      s.labelled('test_db', { [STACK_LABEL]: 'test' }),
    ],
    'the earlier copy frees the space on its node': [
      'w3',
      ...NODES.map((id) => space(id, 0.1)),
      s.copy('w3', 'test_data.group', { stack: 'test', ...s.sized({ sizeBytes: 20 * GIB }) }),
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

const reserving = (cpus: number): ServiceOptions => ({
  task: {
    resources: proto.ResourceRequirements.create({ reservations: proto.Resources.create({ nanoCpus: cpus * 1e9 }) }),
  },
})
const cpus = (id: string, count: number): Change =>
  s.reports(id, { resources: proto.Resources.create({ memoryBytes: 4 * GIB, nanoCpus: count * 1e9 }) })
testPlan(
  'a copy does not reserve the CPUs that a failover needs',
  { db: reserving(2) },
  Object.fromEntries(
    Object.entries({
      "the standby's node has enough for both": ['w2', 5],
      'it has enough for only one': ['w1', 4],
      'it has too few for the failover anyway': ['w2', 2],
    } as const).map(([title, [expected, count]]): [string, Cases[string]] => [
      title,
      [expected, STANDBY, member('shop_db', [mount('shop_db', DATA)], reserving(3)), cpus('w1', 8), cpus('w2', count)],
    ]),
  ),
)

/** Tests which data the copy "test" gets if its only service mounts this volume. */
const testData = (title: string, volume: string, point: string, cases: Cases): void =>
  testTable(
    title,
    [...SHOP, ...ROOM],
    (tx) => {
      const request = proto.DeployRequest.create({
        stack: 'test',
        services: [proto.DeployedService.create({ spec: serviceSpec('test_db', { volumes: [volume], replicas: 2 }) })],
        project: proto.ProjectRequest.create({ copy: proto.CopyRequest.create({ source: 'shop', point }) }),
      })
      const { planned, obstacles } = planData(tx, request, new Map())
      const group = planned.labels['shoal.group'] ? `the members ${Object.keys(planned.members)} of ` : ''
      const from = planned.isNewPoint ? 'a new point' : `the point ${planned.pointId}`
      return obstacles.join('\n') || (planned.volume ? `${group}${planned.volume} from ${from}` : 'no data')
    },
    cases,
  )
const plainVolume = (name: string): Change =>
  all(s.home(name, 'w1'), s.currentCopy('w1', name, s.sized()), s.labelled(name, { [STACK_LABEL]: 'shop' }))
const POINTS = s.reports('w1', {
  restorePoints: [
    proto.RestorePointReport.create({
      copyId: `${GROUP}-copy`,
      points: ['aa11', 'bb22'].map((id) => proto.RestorePoint.create({ id, members: ['shop_db', 'shop_former'] })),
    }),
  ],
})
testData('a copy gets the present data by default', 'test_db', '', {
  'a group with points': [`the members shop_db of ${GROUP} from a new point`, POINTS],
})
testData('--point gives it the data and the members of that time', 'test_db', 'aa', {
  'the point exists': [`the members shop_db,shop_former of ${GROUP} from the point aa11`, POINTS],
  'it has expired': [
    /^refused: .*has no restore point "aa"/,
    s.reports('w1', { restorePoints: [proto.RestorePointReport.create({ copyId: `${GROUP}-copy` })] }),
  ],
})
testData('a copy gets a volume outside a group', 'test_files', '', {
  'the source has it': ['shop_files from a new point', plainVolume('shop_files')],
  'it does not': ['no data'],
})
testData('--point is not ignored', 'test_files', 'aa', { 'no data is copied': [/^--point aa: the services mount no/] })
testData("a copy does not get only one replica's data", 'test_{{.Task.Slot}}', '', {
  'the first has a volume': [/^no restore point has all of/, plainVolume('shop_1')],
})

testTable(
  "a project's record remembers the names of users' copies, also of a copy's copy",
  [
    ...SHOP,
    copyRecord('test'),
    copyRecord('rehearsal', { ownerDeploymentId: 'd' }),
    copyRecord('x', { source: 'blog' }),
  ],
  (tx) => {
    const before = copyNamesOf(tx, 'shop')
    for (const [name, fields] of [
      ['second', { source: 'test' }],
      ['second', { source: 'test' }],
      ['own', { source: 'shop', ownerDeploymentId: 'd' }],
    ] as const)
      recordCopyName(tx, name, proto.ProjectCopy.create(fields))
    return { present: before, recorded: tx.get('projectRecord', 'shop')!.copyNames }
  },
  {
    'all managers know the field': [{ present: ['test'], recorded: ['second'] }],
  },
)

testTable(
  "a copy's service keeps the host name under which its source has stored data",
  [...SHOP, s.serviceFields('shop_db', { hostname: '0123456789ab' })],
  (tx) => hostnamesForCopy(tx, { source: 'shop', stack: 'test' }).test_db,
  { 'it has one': ['0123456789ab'] },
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
        phases: [{ name: 'services' }, { name: 'copy', state }].map((phase) => proto.DeploymentPhase.create(phase)),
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
    'so does a one-off service': [['remove service test_tool'], TEST_GROUP, oneOffService('test_tool')],
    'then a move ends': [['cancel the move of test_data.group'], TEST_GROUP, s.moving('test_data.group', 'w1')],
    'the second replica still runs': [[], TEST_GROUP, lastTask(s.STOPPING)],
    'it has ended': [DELETE_GROUP, TEST_GROUP, lastTask(s.ENDED)],
    'its node is down': [DELETE_GROUP, TEST_GROUP, lastTask(s.STOPPING), s.down('w1')],
    'a one-off container still runs': [[], TEST_GROUP, lastTask(s.ENDED), oneOffTask('test_db', 'w2')],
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

testTable(
  'the record of a copy says what keeps its removal from going on',
  [copyRecord('test', { state: PROJECT_COPY_REMOVING, error: 'earlier' }), s.copy('w1', 'test_db', { stack: 'test' })],
  async (tx) => {
    await nextRemoval(tx).catch(() => {})
    return copyOf(tx, 'test')!.error
  },
  { nothing: [''], 'a node is down': [/^w1 has data of it, and is down/, s.down('w1')] },
)

testTable(
  'a removal that is asked for while a copy is cleared neither ends early nor is forgotten',
  [CLEARING, network('test_default')],
  async (tx) => {
    await runStep(tx, { events: [], answer: null }, ({ modules, signal }) => {
      const update: Store['update'] = async (write) => {
        beginCopyRemoval(tx, 'test', null)
        return write(tx)
      }
      return advanceRemoval({ ...modules, store: { ...modules.store, update } }, 'test', signal)
    })
    return copyOf(tx, 'test')?.state
  },
  { 'before the last write': [PROJECT_COPY_REMOVING] },
)
