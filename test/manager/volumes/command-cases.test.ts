import {
  CopyState,
  FailoverVolumeRequest,
  FormerCopy,
  FormerCopyReason,
  MoveVolumeRequest,
  ProtectionState,
  ResourceRequirements,
  Resources,
  TaskState,
  VolumeMoveResult,
  VolumeProtection,
  VolumeRequest,
} from '#proto'
import { millis } from '../../../src/manager/objects/index.js'
import type { Transaction } from '../../../src/manager/store/index.js'
import { switchToStagedCopy } from '../../../src/manager/volume-model/homes.js'
import { findVolume, volumeName } from '../../../src/manager/volume-model/lookup.js'
import { failoverText } from '../../../src/manager/volume-model/standby-state.js'
import { adoptVolume } from '../../../src/manager/volumes/adopt.js'
import { beginMove } from '../../../src/manager/volumes/begin-move.js'
import { abandonVolume, cancelMove, removeVolume } from '../../../src/manager/volumes/commands.js'
import { volumes } from '../../../src/manager/volumes/index.js'
import { failOver } from '../../../src/manager/volumes/promote-standby.js'
import type { ServiceOptions } from '../support/service-spec.js'
import {
  abandoned,
  all,
  backedUp,
  type Change,
  copy,
  currentCopy,
  down,
  drained,
  earlier,
  emptyDisk,
  endedRun,
  GIB,
  GLOBAL,
  group,
  home,
  inProgress,
  inState,
  job,
  labelled,
  minutesAgo,
  mount,
  moving,
  NOW,
  onlyOn,
  remove,
  reports,
  restoreOf,
  STANDBY,
  STOPPING,
  service,
  serviceFields,
  sized,
  standby,
  standbyReports,
  task,
  volume,
} from '../support/state.js'
import { newId, testTable } from '../support/table.js'

const DB = [home('db', 'w1')]
const RETIRED = { state: CopyState.COPY_RETIRED, volumeId: 'db', generation: 1 }
const noHome = remove('volume', 'db')
const nfs = (nodeId: string): Change => copy(nodeId, 'db', { isExternal: true })
const homes = (tx: Transaction): string =>
  tx
    .list('volume')
    .map((v) => `${volumeName(v)} ${v.group ? `in ${v.group}` : `on ${v.home || 'no node'}`}`)
    .sort()
    .join(', ')

const move =
  (request: Partial<MoveVolumeRequest>): Change =>
  (tx) => {
    const { names, targetId, isToStandby, waitingFor, conversion } = beginMove(
      tx,
      MoveVolumeRequest.create({ name: 'db', ...request }),
      newId,
    )
    return [`${names} to ${targetId}`, isToStandby && 'standby', waitingFor, conversion].filter(Boolean).join('; ')
  }
const withLogs = (logs = mount('logs'), options: ServiceOptions = {}): Change =>
  service('app', [mount('db'), logs], options)

testTable(
  'a move needs the data and a suitable target, and takes the other volumes of its tasks along',
  DB,
  move({ nodeId: 'w2' }),
  {
    'nothing in the way': ['db to w2'],
    'no data': [/has no data to move/, abandoned('db')],
    'home removed': [/cannot move .* was removed from the swarm/, remove('node', 'w1')],
    'home down': [/cannot move .* is down/, down('w1')],
    'data lost': [/cannot move .* is missing on its home/, emptyDisk('w1')],
    'newer copy': [/has a newer copy on m1/, copy('m1', 'db', { volumeId: 'db', generation: 3 })],
    'already there': [/is already on w2/, home('db', 'w2')],
    'no home yet': ['db to w2', noHome],
    'on two nodes': [/exists on w1 and w3/, noHome, copy('w3', 'db')],
    'on no node': [/no node has a volume/, noHome, emptyDisk('w1')],
    NFS: [/its data is not on one node/, noHome, emptyDisk('w1'), nfs('w1')],
    'a cache': [/remove the label first/, noHome, currentCopy('w1', 'db', { labels: { 'shoal.home': 'none' } })],
    'target down': [/node w2 is down/, down('w2')],
    'target drained': [/w2 takes no tasks/, drained('w2')],
    'target without groups or sizes': ['db to w2', reports('w2', { features: ['volume-homes'], volumeFreeBytes: 0 })],
    'NFS on the target': [/cannot be its home/, nfs('w2')],
    'NFS elsewhere': ['db to w2', nfs('w3')],
    'the name is taken': [/w2 has another volume named db/, copy('w2', 'db')],
    'an earlier generation': ['db to w2', copy('w2', 'db', { volumeId: 'db', generation: 1 })],
    'no space': [/free some, or choose another node/, labelled('db', STANDBY), reports('w2', { volumeFreeBytes: GIB })],
    'the standby needs no space': ['db to w2; standby', standby(), reports('w2', { volumeFreeBytes: 0 })],
    'the home cannot send snapshots': ['db to w2', standby(), standbyReports({ isHomeError: true })],
    'the standby has another size': ['db to w2', standby(), currentCopy('w1', 'db', sized({ sizeBytes: 2 * GIB }))],
    constraint: [/service app cannot run there/, service('app', [mount('db')], onlyOn('w1'))],
    'constraint of a global service': ['db to w2', service('app', [mount('db')], { ...GLOBAL, ...onlyOn('w1') })],
    repeated: ['db to w2', moving('db', 'w2'), home('logs', 'w1')],
    'moving elsewhere': [/is being moved to w3/, moving('db', 'w3')],
    'queued for elsewhere': [
      /another move of volume db is queued/,
      volume('db', { queuedMove: { id: 'q', name: 'db', target: 'w3', force: false } }),
    ],
    'during a restore': ['db to w2; volume db is being restored', inProgress('db', restoreOf('db'))],
    'second volume': ['db,logs to w2', withLogs(), home('logs', 'w1')],
    'second volume is there': ['db to w2', withLogs(), home('logs', 'w2'), copy('w1', 'logs')],
    'second volume without a home': ['db,logs to w2', withLogs(), copy('w1', 'logs')],
    'second volume without data': ['db to w2', withLogs()],
    'second volume is a cache': ['db to w2', withLogs(mount('logs', { 'shoal.home': 'none' })), copy('w1', 'logs')],
    'second volume on each node': ['db to w2', withLogs(mount('logs'), { replicas: 2 }), copy('w1', 'logs')],
  },
)

testTable(
  'a forced move ignores placement, but not what the target cannot store',
  DB,
  move({ nodeId: 'w2', force: true }),
  {
    drained: ['db to w2', drained('w2')],
    'no sizes': [
      /shoal.size cannot be used on w2/,
      labelled('db', STANDBY),
      reports('w2', { volumeSizeObstacle: 'no btrfs' }),
    ],
    'a conversion': [
      /^db to w2; db into group/,
      drained('w2'),
      service('app', [mount('db', { 'shoal.group': 'data' })]),
    ],
  },
)

testTable(
  'a move without a target takes the standby, or else the least loaded node',
  [...DB, drained('m1')],
  move({}),
  {
    'fewest volumes': ['db to w3', home('logs', 'w2')],
    'fewest tasks': ['db to w3', service('web'), task('web.1', 'w2')],
    standby: ['db to w2; standby', standby(), home('logs', 'w2'), reports('w2', { volumeFreeBytes: 0 })],
    'no space': ['db to w3', labelled('db', STANDBY), reports('w2', { volumeFreeBytes: 0 })],
    'in progress': ['db to w3', moving('db', 'w3')],
    'none suits': [/no other node can take volume db; on m1: m1 takes no tasks/, down('w2'), down('w3')],
    'none is up': [/add a node$/, down('m1'), down('w2'), down('w3')],
  },
)

const joins = (...names: string[]): Change =>
  service(
    'app',
    names.map((name) => mount(name, { 'shoal.group': 'data' })),
  )
testTable('a move to the home converts the volume', DB, move({ nodeId: 'w1' }), {
  'to a size, alone': ['db to w1', labelled('db', STANDBY), withLogs(), home('logs', 'w1'), drained('w1')],
  'into a group': ['db to w1; db into group data.group', joins('db')],
  'without a home': ['db to w1; db into group data.group', noHome, joins('db')],
  'not the members without data': ['db to w1; db into group data.group', joins('db', 'logs')],
  'not those of another group': [
    'db to w1; db into group data.group',
    joins('db'),
    home('logs', 'w1'),
    service('web', [mount('logs', { 'shoal.group': 'other' })]),
  ],
  'out of a group, together': [
    'db,logs to w1; db and logs out of group data.group',
    remove('volume', 'db'),
    emptyDisk('w1'),
    group('data.group', 'w1', ['db', 'logs']),
    service(
      'app',
      ['db', 'logs'].map((name) => mount(name, { 'shoal.group': 'none' })),
    ),
  ],
  'from two nodes': ['db,logs to w1; db and logs into group data.group', joins('db', 'logs'), home('logs', 'w2')],
  'the name of a member is taken': [
    /w1 has another volume named logs/,
    joins('db', 'logs'),
    home('logs', 'w2'),
    copy('w1', 'logs'),
  ],
  'the group moves too': [/all of data.group leaves w2/, joins('db'), group('data.group', 'w2', ['logs'])],
  'a drained home': [/w1 takes no tasks/, joins('db'), drained('w1')],
  'after a failed restore': [/incomplete: first restore it/, joins('db'), job('db', { partlyLoadedCopyId: 'db-copy' })],
})

const adopt =
  (request: Partial<VolumeRequest>): Change =>
  (tx) => {
    adoptVolume(tx, VolumeRequest.create({ name: 'db', nodeId: 'w2', ...request }), newId)
    const { copyId, generation } = findVolume(tx, request.name ?? 'db')!
    return `${homes(tx)}: ${request.retired ? copyId : `generation ${generation}`}`
  }

testTable('adopt takes the active copy of the node', DB, adopt({}), {
  'another volume': ['db on w2: generation 3', copy('w2', 'db')],
  'no home yet': ['db on w2: generation 1', noHome, copy('w2', 'db')],
  none: [/w2 has no volume named db/],
  'only a retired one': [/use it with --retired/, copy('w2', 'db', RETIRED)],
  'the home already': ['db on w2: generation 2', home('db', 'w2')],
  'the home has another volume': ['db on w2: generation 3', home('db', 'w2'), emptyDisk('w2'), copy('w2', 'db')],
  'a later copy elsewhere': [
    'db on w2: generation 8',
    home('db', 'w2'),
    copy('w3', 'db', { volumeId: 'db', generation: 7 }),
  ],
  'the disk was moved': ['db on w2: generation 3', currentCopy('w2', 'db')],
  'during a move': [/is being moved/, copy('w2', 'db'), moving('db', 'w3')],
  'a member': [/shoal volume adopt data.group w2/, group('data.group', 'w2', ['db'])],
  'a member leaves': [
    /^data.group on w3, db on w2, logs in data.group/,
    group('data.group', 'w3', ['db', 'logs']),
    copy('w2', 'db'),
    copy('w2', 'data.group', { members: ['logs'] }),
  ],
  'the last member leaves': [/^data.group on no node, db on w2/, group('data.group', 'w3', ['db']), copy('w2', 'db')],
})

const retired = (id: string, generation = 1): Change => copy('w2', 'db', { ...RETIRED, id, generation })
testTable(
  'adopt --retired takes the newest complete copy',
  DB,
  adopt({ retired: true, freeBytes: GIB, releasedBytes: { large: GIB } }),
  {
    none: [/w2 has no retired copy/, copy('w2', 'db')],
    several: ['db on w2: c', retired('b'), retired('c'), retired('a')],
    'the newest is incomplete': [
      'db on w2: a',
      retired('a', 0),
      retired('b'),
      job('db', { incompleteCopies: ['db/1'] }),
    ],
    'on the home': ['db on w2: a', home('db', 'w2'), retired('a')],
    'no space': [/cannot reserve its size again/, retired('large')],
  },
)

testTable(
  'adopting a copy of a group brings a former member back only if its later data is lost',
  [group('data.group', 'w1', ['logs']), copy('w2', 'data.group', { members: ['db', 'logs'] })],
  adopt({ name: 'data.group' }),
  {
    removed: [/db in data.group/],
    'a volume without a home': [/^data.group on w2, logs in/, copy('w3', 'db')],
    'it works': [/db on w3/, home('db', 'w3')],
    'its home is down': [/db in data.group/, home('db', 'w3'), down('w3')],
    'it is being restored': [/db on w3/, home('db', 'w3'), down('w3'), moving('db', 'm1')],
    'it has a standby': [/db on w1/, standby(), down('w1')],
  },
)

const homesAfter =
  (command: Change): Change =>
  (tx) => {
    command(tx)
    return homes(tx)
  }

testTable(
  'abandon gives up only data that cannot be reached',
  DB,
  homesAfter((tx) => abandonVolume(tx, 'db', newId)),
  {
    up: [/is not lost: it is on w1/],
    down: ['db on no node', down('w1'), copy('w2', 'db')],
    removed: ['db on no node', remove('node', 'w1')],
    missing: ['db on no node', emptyDisk('w1')],
    moving: [/is being moved/, down('w1'), moving('db', 'w2')],
    'no home, up': [/is not lost: it is on w1/, noHome],
    'no home, down': ['db on no node', noHome, down('w1')],
    unknown: [/no node has a volume/, noHome, emptyDisk('w1')],
  },
)

const formerHomeOn = (reason: FormerCopyReason, state: CopyState = CopyState.COPY_ACTIVE): Change =>
  all(
    copy('w2', 'db', { ...RETIRED, state }),
    volume('db', { formerCopies: [FormerCopy.create({ nodeId: 'w2', generation: 1, reason })] }),
  )
testTable(
  'only its home removes a volume, and only one that nothing needs',
  DB,
  homesAfter((tx) => removeVolume(tx, VolumeRequest.create({ name: 'db', nodeId: 'w1' }))),
  {
    unused: [''],
    'another home': [/w1 is not the home/, home('db', 'w2')],
    'in use': [/in use by service app/, service('app', [mount('db')])],
    'a global service': ['', service('app', [mount('db')], GLOBAL)],
    'a removed service': ['', service('app', [mount('db')]), serviceFields('app', { pendingDelete: true })],
    'after a failover': [/former home w2 has an outdated copy/, formerHomeOn(FormerCopyReason.FORMER_FAILOVER)],
    'that copy is retired': ['', formerHomeOn(FormerCopyReason.FORMER_FAILOVER, CopyState.COPY_RETIRED)],
    'after a move': ['', formerHomeOn(FormerCopyReason.FORMER_MOVE)],
    'a member': ['data.group on w1, logs in data.group', group('data.group', 'w1', ['db', 'logs'])],
    'the last member': ['', group('data.group', 'w1', ['db'])],
    'an empty group': ['', volume('db', { isGroup: true })],
  },
)

testTable(
  'cancelling a move leaves other moves alone',
  [...DB, home('logs', 'w1'), moving('logs', 'w2', { id: 'other' })],
  (tx) => {
    cancelMove(tx, 'db', NOW)
    return tx.list('volume').map((v) => v.lastMove?.error)
  },
  { moving: [['cancelled', undefined], moving('db', 'w2')], 'not moving': [/is not being moved/] },
)

const failover =
  (request: Partial<FailoverVolumeRequest>): Change =>
  (tx) => {
    failOver(tx, FailoverVolumeRequest.create({ name: 'db', copyId: 'standby', ageMs: 4000, ...request }))
    const { lastFailover } = findVolume(tx, 'db')!
    return [homes(tx), lastFailover && failoverText(lastFailover), findVolume(tx, 'logs')?.lastMove?.error]
      .filter(Boolean)
      .join('; ')
  }
testTable('a manual failover needs a lost home and a standby with a snapshot', [standby(), down('w1')], failover({}), {
  both: ['db on w2; has failed over from w1 to w2: up to 4s of writes were lost'],
  'the age is of an earlier standby': [
    /after the standby's last snapshot/,
    standby({ copyId: 'b' }),
    standbyReports({ copyId: 'b' }),
  ],
  'no standby': [/has no standby/, volume('db', { standby: null })],
  'no home': [/has no standby/, noHome],
  unknown: [/no node has a volume/, noHome, emptyDisk('w1')],
  'a snapshot of an earlier standby': [/no complete snapshot/, standbyReports({ copyId: 'old' })],
  'standby down': [/on w2 is down/, down('w2')],
  'no snapshot': [/no complete snapshot/, standbyReports({ hasSnapshot: false })],
  'it ends a shared move': [
    /; volume db has failed over$/,
    home('logs', 'w1'),
    moving('db', 'w3'),
    moving('logs', 'w3'),
  ],
  'and no other': [/were lost$/, home('logs', 'w1'), moving('logs', 'w3')],
})
testTable('a dry run of a failover changes nothing', [standby(), down('w1')], failover({ dryRun: true }), {
  ready: ['db on w1'],
})

testTable(
  'removing a home is refused, with the sources of its data',
  DB,
  (tx) => volumes.admission!.validateNodeRemoval!(tx, tx.get('node', 'w1')!, false),
  {
    up: [/move the data with/],
    none: [
      /bring w1 back; if the data is lost, start empty with `shoal volume abandon db`, which discards all data of db; with --force/,
      down('w1'),
    ],
    'a standby': [/shoal volume failover db/, down('w1'), standby()],
    'a backup': [/lost, restore a backup with/, down('w1'), backedUp('db')],
    'a rebuild': [/restore a backup/, down('w1'), job('db', { rebuiltMs: 1 })],
    'an earlier restore': [/restore a backup/, down('w1'), job('db', { runs: [endedRun(restoreOf('db'))] })],
    'a restore of another volume': [
      /lost, start empty/,
      down('w1'),
      job('db', { runs: [endedRun(restoreOf('logs'))] }),
    ],
    'a restore that found none': [
      /lost, start empty/,
      down('w1'),
      job('db', { runs: [endedRun({ ...restoreOf('db'), snapshot: null })] }),
    ],
    'a retired copy': [/`shoal volume adopt --retired db w2`, which .* unknown time/, down('w1'), retired('a')],
    'whose node is down': [/lost, start empty/, down('w1'), retired('a'), down('w2')],
    'which is incomplete': [/lost, start empty/, down('w1'), retired('a'), job('db', { incompleteCopies: ['db/1'] })],
    'which is not retired yet': [/lost, start empty/, down('w1'), formerHomeOn(FormerCopyReason.FORMER_MOVE)],
    'of an earlier volume of that name': [
      /lost, start empty/,
      down('w1'),
      copy('w2', 'db', { ...RETIRED, volumeId: 'other' }),
    ],
  },
)

testTable(
  'the switch to a restored copy begins once',
  DB,
  (tx) => {
    switchToStagedCopy(tx, { name: 'db', labels: {}, nodeId: 'w2', copyId: 'restored' }, newId)
    return findVolume(tx, 'db')!.move?.target
  },
  {
    first: ['w2'],
    'in progress': ['w2', moving('db', 'w2', { copyId: 'restored' })],
    ended: [undefined, volume('db', { lastMove: VolumeMoveResult.create({ copyId: 'restored' }) })],
    'another move': [/is being moved/, moving('db', 'w3')],
    'node removed': [/node w2 not found/, remove('node', 'w2')],
    'now in a group': [/joined or left a group/, group('data.group', 'w1', ['db'])],
  },
)

const failedAt = (state: ProtectionState): Change =>
  volume('db', { protection: VolumeProtection.create({ state, since: minutesAgo(20) }) })
testTable(
  'a former copy has the writes until its home was first known to have failed',
  [...DB, copy('w2', 'db')],
  (tx) => {
    adopt({})(tx)
    return findVolume(tx, 'db')!
      .formerCopies.map(
        (f) => `${(NOW - millis(f.writesUntil)) / 60_000} minutes ago${f.isComplete ? ', complete' : ''}`,
      )
      .join()
  },
  {
    'it works': ['0 minutes ago, complete', failedAt(ProtectionState.PROTECTION_NEEDS_OPERATOR)],
    down: ['10 minutes ago', earlier(10, down('w1'))],
    'its disk had failed before': [
      '20 minutes ago',
      earlier(10, down('w1')),
      failedAt(ProtectionState.PROTECTION_NEEDS_OPERATOR),
    ],
    missing: ['0 minutes ago', earlier(10, emptyDisk('w1'))],
    'no home': ['', abandoned('db')],
  },
)

const reserving = (name: string, data: string): Change =>
  service(name, [mount(data)], {
    task: { resources: ResourceRequirements.create({ reservations: Resources.create({ memoryBytes: GIB }) }) },
  })
const memory = (gib: number): Change => reports('w2', { resources: Resources.create({ memoryBytes: gib * GIB }) })
testTable(
  'a move leaves room for the tasks of the volumes that the target has or gets',
  [...DB, reserving('app', 'db'), reserving('web', 'logs'), memory(1)],
  move({ nodeId: 'w2' }),
  {
    elsewhere: ['db to w2', home('logs', 'w3'), task('web.1', 'w3')],
    'on its way': [/app cannot run there/, home('logs', 'w3'), task('web.1', 'w3'), moving('logs', 'w2')],
    'being restarted': [/app cannot run there/, home('logs', 'w2'), task('web.1', '', inState(TaskState.TASK_PENDING))],
    stopped: ['db to w2', home('logs', 'w2')],
    'running, with room for both': ['db to w2', home('logs', 'w2'), task('web.1', 'w2'), memory(2)],
    'two replicas': [/app cannot run there/, task('app.1', 'w1'), task('app.2', 'w1')],
    'of which one is stopping': ['db to w2', task('app.1', 'w1'), task('app.2', 'w1', STOPPING)],
  },
)
