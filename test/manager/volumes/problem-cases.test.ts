import {
  BlockedStop,
  CopyState,
  MovePhase,
  NodeStatus,
  type Task,
  type VolumeCopy,
  VolumeFailover,
  VolumeOrigin,
  VolumeStandby,
} from '#proto'
import { listVolumes } from '../../../src/manager/volume-model/listing.js'
import { volumes } from '../../../src/manager/volumes/index.js'
import { standbyProblems } from '../../../src/manager/volumes/standby-problems.js'
import {
  abandoned,
  all,
  backedUp,
  type Change,
  copy,
  currentCopy,
  down,
  drained,
  emptyDisk,
  GIB,
  home,
  inProgress,
  JOB,
  job,
  labelled,
  minutesAgo,
  mount,
  moving,
  node,
  paused,
  pending,
  readOnly,
  remove,
  reports,
  restoreOf,
  STOPPING,
  service,
  standby,
  standbyReports,
  stopped,
  task,
  unregistered,
  volume,
} from '../support/state.js'
import { problemsOf, testTable } from '../support/table.js'

const APP = service('app', [mount('db')])
const problems = problemsOf(volumes.problems)
const later = (nodeId: string, fields: Partial<VolumeCopy> = {}): Change =>
  copy(nodeId, 'db', { volumeId: 'db', generation: 3, ...fields })

testTable('a volume is unavailable only while a service waits for it', [home('db', 'w1'), APP], problems, {
  ready: [''],
  down: [/^volume_unavailable db: is on w1, which is down; bring w1 back/, down('w1')],
  'with a backup': [/down \(last backup: /, down('w1'), backedUp('db')],
  stopped: ['', down('w1'), stopped('app')],
  'no replicas': ['', down('w1'), service('app', [mount('db')], { replicas: 0 })],
  'a job': [/^volume_unavailable/, down('w1'), service('app', [mount('db')], JOB)],
  paused: [/which is paused/, paused('w1')],
  armed: ['', standby(), volume('db', { isArmed: true })],
  'armed and down': [
    /it fails over to w2 a minute after/,
    standby(),
    volume('db', { isArmed: true }),
    task('app.1', 'w1'),
    down('w1'),
  ],
  'with its standby': [
    /w1, which is down; bring w1 back/,
    standby(),
    volume('db', { isArmed: true }),
    down('w1'),
    down('w2'),
  ],
  'but its task runs': ['', paused('w1'), task('app.1', 'w1')],
  switching: ['', down('w1'), moving('db', 'w2', { phase: MovePhase.MOVE_SWITCHING })],
  'another node has the disk': [/node w2 \(w2\) reports its data/, down('w1'), currentCopy('w2', 'db')],
  'and is down too': [/down; bring w1 back/, down('w1'), currentCopy('w2', 'db'), down('w2')],
  'while the home is up': ['', currentCopy('w2', 'db')],
  missing: [/is missing on its home w1; if `shoal info`/, emptyDisk('w1'), copy('w2', 'db')],
  replaced: [/has another volume of that name/, emptyDisk('w1'), copy('w1', 'db')],
  'an unregistered home reports nothing': ['', emptyDisk('w1'), unregistered('w1')],
  'not created yet': ['', emptyDisk('w1'), pending('db', VolumeOrigin.ORIGIN_EMPTY)],
  'not activated yet': [
    '',
    currentCopy('w1', 'db', { state: CopyState.COPY_STAGED }),
    pending('db', VolumeOrigin.ORIGIN_COPY),
  ],
  'the staged copy is lost': [
    /is missing/,
    emptyDisk('w1'),
    copy('w1', 'logs'),
    pending('db', VolumeOrigin.ORIGIN_COPY),
  ],
  'not adopted yet': ['', emptyDisk('w1'), copy('w1', 'db'), pending('db', VolumeOrigin.ORIGIN_EXISTING)],
  'the adopted volume is lost': [
    /is missing/,
    emptyDisk('w1'),
    copy('w1', 'logs'),
    copy('w1', 'db', { state: CopyState.COPY_RETIRED }),
    pending('db', VolumeOrigin.ORIGIN_EXISTING),
  ],
})

const BLOCKED = /^volume_unavailable db: has a newer copy[^\n]*$/
testTable('a newer copy stops a volume only if the report is plausible', [home('db', 'w1'), APP], problems, {
  'a worker': [/^volume_newer_copy db: stays on w1/, later('w2')],
  'a manager': [BLOCKED, later('m1')],
  'the home': [BLOCKED, later('w1')],
  'after a swarm restore': [BLOCKED, later('w2'), volume('db', { isFromBackup: true })],
  'the home has none': [BLOCKED, later('w2'), emptyDisk('w1')],
  retired: ['', later('m1', { state: CopyState.COPY_RETIRED })],
  'of another volume': [
    /^volume_unknown_copy db: is on w1, but m1 has other data[^\n]*$/,
    later('m1', { volumeId: 'other' }),
  ],
  abandoned: ['', later('w2', { generation: 4 }), abandoned('db')],
})

const moved = (fields: Partial<Task> = {}): Change => task('app.1', 'w2', { dataLeftOn: 'w1', ...fields })
testTable('data is left behind while a task writes to another volume of its name', [copy('w1', 'db')], problems, {
  'it does': [/^volume_data_left_behind db: has its data on w1/, APP, moved()],
  stopping: ['', APP, moved(STOPPING)],
  'read-only': ['', service('app', [readOnly('db')]), moved()],
  'a cache': ['', service('app', [mount('db', { 'shoal.home': 'none' })]), moved()],
  'the data was removed': ['', APP, moved(), emptyDisk('w1')],
  'its node was removed': ['', APP, moved(), remove('node', 'w2')],
})

const failedOver = (minutes: number): Change =>
  volume('db', { lastFailover: VolumeFailover.create({ time: minutesAgo(minutes), fromHostname: 'w3' }) })
testTable('a standby is a problem if it could not take over', [standby()], problems, {
  ready: [''],
  down: [/^standby_behind db: .* w2, which is down/, down('w2')],
  removed: ['', remove('node', 'w2')],
  behind: [/is more than 1m0s behind: the transfer takes too long/, standbyReports({ isBehind: true })],
  'beyond the maximum loss': [/too far behind for an automatic failover/, standbyReports({ failoverRefusal: 'old' })],
  'since the home is down': ['', standbyReports({ failoverRefusal: 'old' }), down('w1')],
  copying: ['', standbyReports({ hasSnapshot: false })],
  'the first copy fails': [/has no snapshot: EIO/, standbyReports({ hasSnapshot: false, error: 'EIO' })],
  'one transfer fails': ['', standbyReports({ error: 'EIO' })],
  'no image': [/could not take over: not found; correct that$/, standbyReports({ imageError: 'not found' })],
  drained: [/w2 takes no tasks; correct that; another node/, standby({ failingSince: minutesAgo(1) }), drained('w2')],
  'during a move': ['', drained('w2'), moving('db', 'w3')],
  'a second volume': [/also mounts volume logs/, service('app', [mount('db'), mount('logs')])],
  'a recent failover': [
    /^volume_failed_over .* data, then acknowledge it: shoal alert ack db$/,
    failedOver(14),
    copy('m1', 'db', { volumeId: 'db', generation: 1 }),
  ],
  'with the former copy': [
    /the old copy on w3 may still have/,
    failedOver(14),
    copy('w3', 'db', { volumeId: 'db', generation: 1 }),
  ],
  'an old failover': ['', failedOver(16)],
})

const SIZE = labelled('logs', { 'shoal.size': '1G' })
const NO_SPACE = /^standby_missing db: has no standby: on w2, it needs/
const toBeCreated = (origin: VolumeOrigin): Change =>
  all(SIZE, volume('logs', { home: 'w2', copyId: 'logs-copy', origin }))
const otherStandby = all(SIZE, volume('logs', { standby: VolumeStandby.create({ nodeId: 'w2', copyId: 'b' }) }))
testTable(
  'a missing standby says why no node can be one, and counts the space that is promised to other volumes',
  [standby(), volume('db', { standby: null }), down('m1'), down('w3'), reports('w2', { volumeFreeBytes: 2 * GIB })],
  problemsOf([standbyProblems]),
  {
    'one is about to be chosen': [''],
    'no node': [/no other node is ready/, down('w2')],
    'the home is down too': ['', down('w2'), down('w1')],
    moving: ['', down('w2'), moving('db', 'w2')],
    'not created yet': ['', down('w2'), pending('db', VolumeOrigin.ORIGIN_EMPTY)],
    'no size': [/it has no size yet; convert it/, currentCopy('w1', 'db')],
    'a move there': [NO_SPACE, SIZE, moving('logs', 'w2'), copy('w2', 'more', { id: 'more' })],
    'that has its space': ['', SIZE, moving('logs', 'w2'), copy('w2', 'logs', { id: 'logs-moved' })],
    'to its standby': ['', SIZE, moving('logs', 'w2', { isToStandby: true })],
    'into a group': ['', SIZE, moving('logs', 'w2', { group: 'data.group' })],
    'of a group that ends': ['', SIZE, moving('logs', 'w2', { isDissolving: true })],
    'a move elsewhere': ['', SIZE, moving('logs', 'w3')],
    'another standby': [NO_SPACE, otherStandby, copy('w2', 'more')],
    'which has its space': ['', otherStandby, copy('w2', 'logs', { id: 'b' })],
    'a new home': [NO_SPACE, toBeCreated(VolumeOrigin.ORIGIN_ANY), copy('w2', 'more')],
    'for an existing volume': ['', toBeCreated(VolumeOrigin.ORIGIN_ANY), copy('w2', 'logs')],
    'in place of one': [NO_SPACE, toBeCreated(VolumeOrigin.ORIGIN_EMPTY), copy('w2', 'logs')],
    'that is created': ['', toBeCreated(VolumeOrigin.ORIGIN_EMPTY), currentCopy('w2', 'logs')],
  },
)

const BLOCKED_STOP = BlockedStop.create({ cause: 'too few replicas', remedy: 'add one' })
testTable(
  'the list of volumes has the status of each',
  [home('db', 'w1')],
  (tx) =>
    listVolumes(tx).map((v) =>
      [v.status, v.moveBlocked, v.standby?.state, v.standby?.error, ...v.replicas.map((r) => `${r.service}.${r.slot}`)]
        .filter(Boolean)
        .join('; '),
    ),
  {
    ready: [['ready'], APP, copy('w2', 'nfs', { isExternal: true })],
    'no home': [['no home'], remove('volume', 'db')],
    removed: [['removed'], remove('volume', 'db'), currentCopy('w1', 'db', { state: CopyState.COPY_RETIRED })],
    abandoned: [['empty until a task starts'], abandoned('db')],
    down: [['on w1, which is down'], down('w1')],
    unknown: [['on w1, which has not reported to the leader yet'], node('w1', () => ({ status: NodeStatus.create() }))],
    copying: [['being copied to w2'], moving('db', 'w2')],
    switching: [['being moved to w2'], moving('db', 'w2', { phase: MovePhase.MOVE_SWITCHING })],
    'switching to a backup': [
      ['being restored on w2'],
      moving('db', 'w2', { phase: MovePhase.MOVE_SWITCHING, isStaged: true }),
    ],
    blocked: [['too few replicas; too few replicas: add one'], moving('db', 'w2', { blockedStop: BLOCKED_STOP })],
    'a backup': [['ready'], inProgress('db')],
    'a restore': [['being restored'], inProgress('db', restoreOf('db'))],
    'a failed restore': [['incomplete after a failed restore'], job('db', { partlyLoadedCopyId: 'db-copy' })],
    'a standby': [['ready; ready; app.1'], standby(), APP, service('migrate', [mount('db')], JOB)],
    'a new standby': [['ready; copying'], standby(), standbyReports({ hasSnapshot: false })],
    'a slow standby': [['ready; behind'], standby(), standbyReports({ isBehind: true })],
    'a lost standby': [['ready; down; the node is down'], standby(), down('w2')],
  },
)
