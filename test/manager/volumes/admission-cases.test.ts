import {
  AutoscaleStatus,
  type Mount,
  MountType,
  Placement,
  ResourceRequirements,
  Resources,
  UpdateConfig,
  UpdateOrder,
} from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { volumes } from '../../../src/manager/volumes/index.js'
import type { ServiceOptions } from '../support/service-spec.js'
import {
  abandoned,
  all,
  type Change,
  cluster,
  copy,
  currentCopy,
  drained,
  GLOBAL,
  group,
  home,
  JOB,
  labelled,
  mount,
  onlyOn,
  readOnly,
  reports,
  STANDBY,
  service,
  serviceFields,
  sized,
  standby,
  task,
  unregistered,
} from '../support/state.js'
import { admissionOf, testTable } from '../support/table.js'

const ONE = { 'shoal.home': 'one' }
const CACHE = { 'shoal.home': 'none' }
const BACKUP = { 'shoal.backup': '@daily' }
const WRITER = { 'shoal.writers': 'one' }
const SHARED = { 'shoal.writers': 'shared' }
const GROUP = { 'shoal.group': 'data' }
const TWO = { replicas: 2 }
const ONE_PER_NODE = { ...TWO, task: { placement: Placement.create({ maxReplicas: 1 }) } }
const autoscaled = (data: Mount): Change =>
  all(
    service('app', [data], {
      labels: { 'shoal.autoscale': 'min=1,max=3,cpu=70' },
      task: { resources: ResourceRequirements.create({ reservations: Resources.create({ nanoCpus: 1e9 }) }) },
    }),
    serviceFields('app', { autoscale: AutoscaleStatus.create({ replicas: 1 }) }),
  )
const START_FIRST = UpdateConfig.create({ order: UpdateOrder.START_FIRST })
const NFS = { volumeDriver: { name: 'local', options: { type: 'nfs' } } }
const HOMES = cluster({ volumeHomes: true })
const app = (labels: Record<string, string> = {}, options: ServiceOptions = {}): Change =>
  service('app', [mount('db', labels)], options)
const nfsOn = (nodeId: string): Change => copy(nodeId, 'db', { isExternal: true })
const deploy = admissionOf(volumes, 'app')

testTable('a deploy warns once of a volume that does not behave as users expect', [], deploy, {
  'no home': [/^volume db has no home: if its node fails[^\n]*$/, app()],
  unchanged: ['', app(), app()],
  'another volume': [/db has no home/, service('app', [mount('logs')]), app()],
  'scaled up': [/each node has its own/, app(), app({}, TWO)],
  pinned: ['', app({}, onlyOn('w1'))],
  'another constraint': [
    /has no home/,
    app({}, { task: { placement: Placement.create({ constraints: ['node.role==worker'] }) } }),
  ],
  global: ['', app({}, GLOBAL)],
  'read-only': ['', service('app', [readOnly('db')])],
  'mounted twice': [/has no home/, service('app', [mount('db'), readOnly('db')])],
  'the driver local': [
    /has no home/,
    service('app', [mount('db', {}, { volumeDriver: { name: 'local', options: {} } })]),
  ],
  'a plugin': ['', service('app', [mount('db', {}, { volumeDriver: { name: 'ceph', options: {} } })])],
  'a bind mount': ['', service('app', [mount('/db', {}, { type: MountType.BIND })])],
  'a cache': ['', app(CACHE)],
  'homes are on': ['', HOMES, app()],
  'replicas share it': [/all replicas run on that node/, app(ONE, TWO)],
  'replicas share an existing home': [/all replicas run on that node/, home('db', 'w1'), app({}, TWO)],
  'and did before': ['', home('db', 'w1'), app({}, TWO), app({}, TWO)],
  'on purpose': ['', app({ ...ONE, ...SHARED }, TWO)],
  'start-first': [/old and the new task write to it at once/, app({}, { spec: { update: START_FIRST } })],
  'start-first rollback': [/has a home, and two tasks/, app(ONE, { spec: { rollback: START_FIRST } })],
  'start-first with one writer': [
    /writers=one: the update order is stop-first/,
    app(WRITER, { spec: { update: START_FIRST } }),
  ],
  'start-first, shared': ['', app({ ...ONE, ...SHARED }, { spec: { update: START_FIRST } })],
  'the home is excluded': [/is on w1, which does not meet/, home('db', 'w1'), app({}, onlyOn('w2'))],
  'for a global service': ['', home('db', 'w1'), app({}, { ...GLOBAL, ...onlyOn('w2') })],
  'NFS on one node': [/options on w1, but is a local volume on m1 and w2:/, nfsOn('w1'), drained('w3'), app()],
  'NFS, unchanged': ['', nfsOn('w1'), app(), app()],
  'NFS on its only node': ['', nfsOn('w1'), app({}, onlyOn('w1'))],
  'NFS beside a home': ['', nfsOn('w1'), home('db', 'w2'), app()],
  'NFS beside a cache': ['', nfsOn('w1'), app(CACHE)],
  'NFS for a global service': ['', nfsOn('w1'), app({}, GLOBAL)],
})

testTable('a deploy says why a volume does not get the home that its label asks for', [], deploy, {
  autoscaled: [/autoscaled replicas would all write/, autoscaled(mount('db', BACKUP))],
  'autoscaled, shared': ['', autoscaled(mount('db', { ...BACKUP, ...SHARED }))],
  'autoscaled, one for each slot': ['', autoscaled(mount('db{{.Task.Slot}}', BACKUP))],
  'autoscaled, with shoal.home': [/^volume db has a home/, autoscaled(mount('db', ONE))],
  'two copies': [/w1 and w2 each have their own/, copy('w1', 'db'), copy('w2', 'db'), app(BACKUP, TWO)],
  'two copies, one replica': ['', copy('w1', 'db'), copy('w2', 'db'), app(BACKUP)],
  'two copies, global': ['', copy('w1', 'db'), copy('w2', 'db'), app(BACKUP, GLOBAL)],
  NFS: [/but no home: it has a plugin or driver options on w1/, nfsOn('w1'), app(BACKUP), task('app.1', 'w1')],
})

testTable('shoal.writers=one refuses a service whose tasks would write at once', [], deploy, {
  'two replicas': [/several tasks/, app(WRITER, TWO)],
  'read-only': ['', service('app', [readOnly('db', WRITER)], TWO)],
  global: ['', app(WRITER, GLOBAL)],
  'global, beside a home': ['', home('db', 'w1'), app(WRITER, GLOBAL)],
  'one on each node': [/^volume db: each node has its own/, app(WRITER, ONE_PER_NODE)],
  'but it has a home': [/several tasks/, home('db', 'w1'), app(WRITER, ONE_PER_NODE)],
  'or gets one': [/several tasks/, app({ ...WRITER, ...ONE }, ONE_PER_NODE)],
  'named after the node': [/several tasks/, service('app', [mount('db{{.Node.ID}}', WRITER)], TWO)],
  'and one on each': ['', service('app', [mount('db{{.Node.ID}}', WRITER)], ONE_PER_NODE)],
  'and global': ['', service('app', [mount('db{{.Node.ID}}', WRITER)], GLOBAL)],
  NFS: [/several tasks/, service('app', [mount('db', WRITER, NFS)], TWO)],
  'NFS, read-only': ['', service('app', [mount('db', WRITER, { ...NFS, readonly: true })], TWO)],
  'NFS without the label': ['', service('app', [mount('db', {}, NFS)], TWO)],
  'NFS, one replica': [/^volume db has a plugin .* not between nodes/, service('app', [mount('db', WRITER, NFS)])],
  'NFS for each slot': [/^volume .* not between nodes/, service('app', [mount('db{{.Task.Slot}}', WRITER, NFS)], TWO)],
})

testTable('shoal.writers needs current nodes, and warns of other writers', [HOMES], deploy, {
  'a node is joining': ['', unregistered('w4'), app(WRITER)],
  mistyped: [/use one or shared/, app(WRITER), app({ 'shoal.writers': 'on' })],
  'another writer': [/also written by web:/, service('web', [mount('db')]), app(WRITER)],
  'without the label': ['', service('web', [mount('db')]), app()],
  'a reader': ['', service('web', [readOnly('db')]), app(WRITER)],
  'it only reads': ['', service('web', [mount('db')]), service('app', [readOnly('db', WRITER)])],
  'a job': ['', service('web', [mount('db')], JOB), app(WRITER)],
  'it is a job': ['', service('web', [mount('db')]), app(WRITER, JOB)],
})
testTable('a rollback is not refused for its volumes', [], admissionOf(volumes, 'app', true), {
  'two writers': [/^volume db: each node/, app(WRITER, TWO)],
})

const beside = (other: Mount): Change => service('app', [mount('db', STANDBY), other])
testTable('a standby needs two nodes, and a task without other data', [], deploy, {
  alone: ['', app(STANDBY)],
  global: [/needs a volume that can have a home/, app(STANDBY, GLOBAL)],
  'on a cache': [/needs a volume that can have a home/, app({ ...STANDBY, ...CACHE })],
  'a second volume': [/also mounts volume logs/, beside(mount('logs'))],
  'a cache': ['', beside(mount('logs', CACHE))],
  'read-only': ['', beside(readOnly('logs'))],
  'read-only with a home': [/also mounts volume logs/, home('logs', 'w1'), beside(readOnly('logs'))],
  'read-only, to get a home': [/also mounts volume logs/, beside(readOnly('logs', ONE))],
  'one node': [/needs two nodes/, app(STANDBY, onlyOn('w1'))],
  'one node in a later deploy': ['', app(STANDBY), app(STANDBY, onlyOn('w1'))],
  'it has its standby': ['', standby(), app(STANDBY, onlyOn('w1'))],
  'space on one node': [
    /needs two nodes .* free space/,
    ...['m1', 'w1', 'w2'].map((id) => reports(id, { volumeFreeBytes: 0 })),
    app(STANDBY),
  ],
  'and the data on another': [
    '',
    ...['m1', 'w1', 'w2'].map((id) => reports(id, { volumeFreeBytes: 0 })),
    copy('w1', 'db', sized()),
    app(STANDBY),
  ],
})

const web = (labels: Record<string, string>, options: ServiceOptions = {}): Change =>
  service('web', [mount('logs', labels)], options)
testTable('the members of a group have to agree, and to fit on one node', [], deploy, {
  'they do': ['', web(GROUP), app(GROUP)],
  global: [/needs a volume that can have a home/, app(GROUP, GLOBAL)],
  'a cache': [/needs a volume that can have a home/, app({ ...GROUP, ...CACHE })],
  'a volume has the name': [/a volume named data.group exists/, copy('w1', 'data.group'), app(GROUP)],
  'a copy of the group has it': ['', copy('w1', 'data.group', { members: ['db'] }), app(GROUP)],
  'another stack has it': [
    /group of another stack/,
    group('data.group', 'w1', ['logs']),
    labelled('data.group', { [STACK_LABEL]: 'shop' }),
    app(GROUP),
  ],
  'another group for the volume': [
    /cannot be in group data.group/,
    service('web', [mount('db', { 'shoal.group': 'b' })]),
    service('app', [mount('logs')]),
    app(GROUP),
  ],
  'its services change one by one': [
    '',
    service('web', [mount('db', { 'shoal.group': 'b' })]),
    app({ 'shoal.group': 'b' }),
    app(GROUP),
  ],
  'another mount has no label': ['', service('web', [mount('db')]), app(GROUP)],
  'other labels': [/has one shoal.backup for all members/, web({ ...GROUP, ...BACKUP }), app(GROUP)],
  'other labels when it joins': [/^refused: .* for all members/, web({ ...GROUP, ...BACKUP }), app(), app(GROUP)],
  'other labels in another group': ['', web({ 'shoal.group': 'b', ...BACKUP }, onlyOn('w2')), app(GROUP, onlyOn('w1'))],
  'no common node': [
    /constraints of app \(node.id==w1\) and web \(node.id==w2\):/,
    service('any', [mount('more', GROUP)]),
    web(GROUP, onlyOn('w2')),
    app(GROUP, onlyOn('w1')),
  ],
  'after a new constraint': [/no node meets/, web(GROUP, onlyOn('w2')), app(GROUP), app(GROUP, onlyOn('w1'))],
  'as before': ['', web(GROUP, onlyOn('w2')), app(GROUP, onlyOn('w1')), app(GROUP, onlyOn('w1'))],
  'a service fits nowhere': ['', web(GROUP, onlyOn('w9')), app(GROUP)],
  'it has data': [/shoal volume move db w2/, copy('w2', 'db'), app(GROUP)],
  'the label is dropped': [/stays in group/, group('data.group', 'w1', ['db']), app(GROUP), app()],
  'a member with its own schedule': [/stays in group/, group('data.group', 'w1', ['db']), app(BACKUP)],
  'a mount that never had the label': ['', group('data.group', 'w1', ['db']), app(), app()],
})

const inStack = (name: string, source: string, labels = {}, options: ServiceOptions = {}): Change =>
  service(name, [mount(source, { [STACK_LABEL]: name.split('_')[0]!, ...labels })], options)
testTable(
  'a group is suggested for the volumes of a stack that fail over one by one',
  [HOMES, inStack('shop_app', 'db', STANDBY)],
  admissionOf(volumes, 'shop_app'),
  {
    two: [/^volumes db and logs each have their own/, inStack('shop_web', 'logs', STANDBY)],
    'the other has no standby': ['', inStack('shop_web', 'logs')],
    'is in another stack': ['', inStack('blog_web', 'logs', STANDBY)],
    'is being removed': ['', inStack('shop_web', 'logs', STANDBY), serviceFields('shop_web', { pendingDelete: true })],
    'is for each slot': ['', inStack('shop_web', 'logs{{.Task.Slot}}', STANDBY)],
    'wants no group': ['', inStack('shop_web', 'logs', { ...STANDBY, 'shoal.group': 'none' })],
    'is in a group': ['', inStack('shop_web', 'logs', STANDBY), group('data.group', 'w1', ['logs'])],
  },
)

const external = service('shop_app', [readOnly('db')])
testTable(
  'a stack is warned of a missing external volume, and at each deploy of one without a home',
  [],
  admissionOf(volumes, 'shop_app'),
  {
    missing: [/declared as external/, external],
    'as before': ['', external, external],
    'on a node': ['', copy('w1', 'db'), external],
    'on NFS': ['', nfsOn('w1'), external],
    abandoned: ['', abandoned('db'), external],
    'an unregistered node may have it': ['', unregistered('w1'), external],
    'no home': [/has no home/, inStack('shop_app', 'db'), inStack('shop_app', 'db')],
    'shared by its label': ['', inStack('shop_app', 'db', ONE, TWO), inStack('shop_app', 'db', ONE, TWO)],
    'by a new label': [/all replicas run/, inStack('shop_app', 'db', {}, TWO), inStack('shop_app', 'db', ONE, TWO)],
    'under a new name': [
      /all replicas run/,
      inStack('shop_app', 'logs', ONE, TWO),
      inStack('shop_app', 'db', ONE, TWO),
    ],
    'without a label': [
      /all replicas run/,
      home('db', 'w1'),
      inStack('shop_app', 'db', {}, TWO),
      inStack('shop_app', 'db', {}, TWO),
    ],
  },
)

const SMALLER = { ...GROUP, 'shoal.size': '256M' }
testTable(
  'a member that leaves does not count against the size of its group',
  [
    group('data.group', 'w1', ['db', 'files']),
    currentCopy('w1', 'data.group', { members: ['db', 'files'], ...sized({ usedBytes: 2 ** 29 }) }),
  ],
  deploy,
  {
    'all stay': [/^refused: .*512MiB of data/, app(SMALLER)],
    'one leaves': ['', service('web', [mount('files', { 'shoal.group': 'none' })]), app(SMALLER)],
    'one changes its group': ['', service('web', [mount('files', { 'shoal.group': 'other' })]), app(SMALLER)],
    'the one that leaves is smaller than the group': [
      /^volume db is still in group[^\n]*$/,
      app({ ...SMALLER, 'shoal.group': 'none' }),
    ],
  },
)

testTable('a deploy warns of a second volume beside one that keeps its standby', [standby()], deploy, {
  'a second volume': [/db cannot fail over while this service runs/, service('app', [mount('db'), mount('logs')])],
  'a cache': ['', service('app', [mount('db'), mount('logs', CACHE)])],
})
