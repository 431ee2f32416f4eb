import {
  type BackupRun,
  type BackupSnapshot,
  BackupVerification,
  Placement,
  RestoredMember,
  Secret,
  SecretSpec,
  StartBackupRequest,
  type StartedRuns,
  StartRestoreRequest,
  StartVerificationRequest,
  TaskState,
  VolumeOrigin,
} from '#proto'
import { chooseMembers } from '../../../src/manager/backups/group-restores.js'
import { backups } from '../../../src/manager/backups/index.js'
import { jobOf } from '../../../src/manager/backups/jobs.js'
import { removeTarget, requireNoRun, startBackup, startRestore } from '../../../src/manager/backups/requests.js'
import { accessOf, findTarget, volumeRepository } from '../../../src/manager/backups/targets.js'
import { startVerification } from '../../../src/manager/backups/verification-requests.js'
import type { Store, Transaction } from '../../../src/manager/store/index.js'
import { annotations, type ServiceOptions } from '../support/service-spec.js'
import {
  activeRun,
  all,
  backedUp,
  type Change,
  copy,
  currentCopy,
  down,
  drained,
  ENDED,
  earlier,
  emptyDisk,
  endedRun,
  GLOBAL,
  group,
  home,
  inProgress,
  inState,
  JOB,
  job,
  labelled,
  minutesAgo,
  mount,
  moving,
  NOW,
  onlyOn,
  pending,
  put,
  readOnly,
  remove,
  reports,
  restoreOf,
  STOPPING,
  service,
  sized,
  snapshot,
  stopped,
  target,
  task,
} from '../support/state.js'
import { admissionOf, newId, testTable } from '../support/table.js'

const CONTEXT = { nowMs: NOW, newId, selfId: 'm1' }
const DB = [earlier(5, target('main')), home('db', 'w1')]
const DAILY = { 'shoal.backup': '@daily' }
const noHome = remove('volume', 'db')
const app = (labels: Record<string, string> = {}, options: ServiceOptions = {}): Change =>
  service('app', [mount('db', labels)], options)
const summary = ({ runs, warnings }: StartedRuns): string =>
  [
    ...runs.map(({ jobId, run }) => `${jobId}: ${run!.error || run!.waitingFor || `${run!.hostname}, ${run!.target}`}`),
    ...warnings,
  ].join('; ')
const backUp =
  (request: Partial<StartBackupRequest>): Change =>
  (tx) =>
    summary(startBackup(tx, CONTEXT, StartBackupRequest.create(request)))
const ON_W1 = 'volume/db: w1, main'
const ON_W2 = 'volume/db: w2, main'

testTable('a backup of a named volume runs on the node that has its data', DB, backUp({ volumes: ['db'] }), {
  'its home': [ON_W1, copy('w2', 'db')],
  'no home': [ON_W1, noHome],
  'two nodes': [/exists on w1 and w2/, noHome, copy('w2', 'db')],
  'of which one has a writer': [
    ON_W2,
    noHome,
    copy('w2', 'db'),
    app(),
    task('app.1', 'w2'),
    task('app.2', 'w1', STOPPING),
    service('web', [readOnly('db')]),
    task('web.1', 'w1'),
    service('agent', [mount('db')], GLOBAL),
    task('agent.0', 'w1'),
  ],
  unknown: [/^refused: no node has a volume/, noHome, emptyDisk('w1')],
  lost: [/w1 no longer has the data/, emptyDisk('w1'), copy('w1', 'db'), currentCopy('w2', 'db')],
  moving: [/is being moved: try again/, moving('db', 'w2')],
  'just moved': [/is being moved: try again/, pending('db', VolumeOrigin.ORIGIN_COPY)],
  'its home is new': [ON_W1, pending('db', VolumeOrigin.ORIGIN_ANY), emptyDisk('w1'), copy('w1', 'db')],
  'read-only target': [/main is read-only/, target('main', { isReadOnly: true })],
  'and another': ['volume/db: w1, second', target('main', { isReadOnly: true }), target('second')],
  'a label names the target': ['volume/db: w1, second', target('second'), app({ 'shoal.backup.target': 'second' })],
  'one is in progress': [/is in progress/, inProgress('db')],
  'one waits': ['volume/db: replicas', inProgress('db', { waitingFor: 'replicas' })],
  'for another target': [/is in progress/, inProgress('db', { waitingFor: 'replicas', target: 'second' })],
  'a restore reads its backups': [/is in progress/, inProgress('logs', restoreOf('db'))],
  'or those of another volume': [ON_W1, inProgress('logs', restoreOf('logs'))],
})

testTable('--node has to name the home', DB, backUp({ volumes: ['db'], node: 'w2' }), {
  'it does': [ON_W2, home('db', 'w2')],
  'it does not': [/is w1, not w2/],
  'one waits there': ['volume/db: replicas', inProgress('db', { waitingFor: 'replicas', nodeId: 'w2' })],
  'one waits elsewhere': [/is in progress/, inProgress('db', { waitingFor: 'replicas' })],
})
testTable('--node needs a volume', DB, backUp({ node: 'w1' }), { none: [/--node needs the name/] })
testTable('--resume needs a volume', DB, backUp({ resume: true }), { none: [/--resume needs the name/] })
testTable(
  '--resume declares only the present copy complete',
  [...DB, job('db', { partlyLoadedCopyId: 'db-copy', incompleteCopies: ['db/1', 'db/2'] })],
  (tx) => [backUp({ volumes: ['db'], resume: true })(tx), jobOf(tx, 'volume/db').incompleteCopies],
  { repaired: [[ON_W1, ['db/1']]] },
)

const UNCONFIRMED = /where no task or backup has used it/
testTable('a backup of all volumes trusts only the nodes that managers have chosen', [...DB, noHome], backUp({}), {
  'no volume': ['swarm/main: m1, main'],
  'the state is being saved': [/state is being saved/, inProgress('swarm/main')],
  'a home': [ON_W1, home('db', 'w1')],
  'its first task is about to start': [ON_W1, app(DAILY)],
  'but not there': [UNCONFIRMED, app(DAILY, onlyOn('w2'))],
  'the service is stopped': [UNCONFIRMED, app(DAILY), stopped('app')],
  'its task ran elsewhere': [UNCONFIRMED, app(DAILY), task('app.1', 'w2', ENDED)],
  'another slot ran there': [ON_W1, app(DAILY), stopped('app'), task('app.2', 'w1', ENDED)],
  'a manager has it': ['volume/db: m1, main', app(DAILY), stopped('app'), emptyDisk('w1'), copy('m1', 'db')],
})

const replicas = (name: string, labels = {}, options: ServiceOptions = {}): Change =>
  all(
    service(name, [mount(`${name}{{.Task.Slot}}`, { ...DAILY, ...labels })], { replicas: 2, ...options }),
    ...[1, 2].flatMap((slot) => [home(`${name}${slot}`, `w${slot}`), task(`${name}.${slot}`, `w${slot}`)]),
  )
const MINIMUM = { labels: { 'shoal.min-available': '2' } }
const FIRST = 'volume/db1: w1, main'
testTable(
  'a backup waits for the other replicas of its service, and for its minimum',
  [target('main')],
  backUp({ volumes: ['db1'] }),
  {
    'another replica': ['volume/db1: db2 is being backed up', replicas('db'), inProgress('db2')],
    'that waits itself': [FIRST, replicas('db'), inProgress('db2', { waitingFor: 'replicas' })],
    'that is being restored': [FIRST, replicas('db'), inProgress('db2', restoreOf('db2'))],
    'of another service': [FIRST, replicas('db'), replicas('web'), inProgress('web2')],
    'a pause': [/to back up anyway/, replicas('db', {}, MINIMUM), copy('w3', 'db1', sized())],
    'a snapshot': [FIRST, replicas('db', {}, MINIMUM), currentCopy('w1', 'db1', sized())],
    'a stop': [/to back up anyway/, replicas('db', { 'shoal.backup.mode': 'stop' }, MINIMUM)],
    live: [FIRST, replicas('db', { 'shoal.backup.mode': 'live' }, MINIMUM)],
  },
)

const SECOND = 'volume/db2: w2, main'
testTable(
  'shoal.backup.replicas=one chooses a healthy replica',
  [target('main'), replicas('db', { 'shoal.backup.replicas': 'one' })],
  backUp({}),
  {
    'both are': [FIRST],
    'the last one again': [SECOND, backedUp('db2')],
    'not stable yet': [SECOND, task('db.1', 'w1', inState(TaskState.TASK_RUNNING))],
    down: [SECOND, down('w1')],
    moving: [SECOND, moving('db1', 'w3')],
    incomplete: [SECOND, job('db1', { partlyLoadedCopyId: 'db1-copy' })],
    'its backup has failed': [SECOND, job('db1', { runs: [endedRun({ error: 'EIO' })] })],
    'no volume yet': [SECOND, remove('task', 'db.1'), remove('volume', 'db1'), emptyDisk('w1')],
  },
)

const restore =
  (request: Partial<StartRestoreRequest>, backup = snapshot()): Change =>
  (tx) =>
    summary(startRestore(tx, CONTEXT, StartRestoreRequest.create({ volume: 'db', ...request }), backup))
const withLogs = (labels = {}, options: ServiceOptions = {}): Change =>
  service('app', [mount('db'), mount('logs', labels)], options)
testTable('a restore does not take a volume to a node where its tasks cannot start', DB, restore({ node: 'w2' }), {
  'they can': [ON_W2, app()],
  constraint: [/^refused: .* does not allow w2.* first let its services run on w2/, app({}, onlyOn('w1'))],
  'of a global service': [ON_W2, app({}, { ...GLOBAL, ...onlyOn('w1') })],
  drained: [/^refused: .* drained or paused.* first let its services/, app(), drained('w2')],
  'it is there already': [
    /^volume\/db: w2, main; service app cannot start on w2/,
    app(),
    home('db', 'w2'),
    drained('w2'),
  ],
  'a second volume': [
    /^refused: .* logs, which is on w1.*shoal volume move db w2/,
    withLogs({}, { replicas: 2 }),
    home('logs', 'w1'),
  ],
  'on a lost node': [/restore it too/, withLogs(), home('logs', 'w3'), down('w3')],
  'without a home': [/also needs volume logs/, withLogs(), copy('w1', 'logs')],
  'without data': [ON_W2, withLogs()],
  'a cache': [ON_W2, withLogs({ 'shoal.home': 'none' }), copy('w1', 'logs')],
  'on each node': [ON_W2, withLogs({}, { replicas: 2 }), copy('w1', 'logs')],
  'that is being restored there': [
    ON_W2,
    withLogs(),
    home('logs', 'w1'),
    inProgress('logs', { ...restoreOf('logs'), nodeId: 'w2' }),
  ],
  'during a move': [/is being moved/, moving('db', 'w3')],
  'a cache cannot be restored': [/remove the label first/, noHome, app({ 'shoal.home': 'none' })],
  'the only member of a group': ['volume/data.group: w2, main', group('data.group', 'w1', ['db'])],
  'the other members are missing': [
    /no usable data of logs/,
    group('data.group', 'w1', ['db', 'logs']),
    emptyDisk('w1'),
  ],
  'or cannot be mounted': [
    /no usable data of logs/,
    group('data.group', 'w1', ['db', 'logs']),
    currentCopy('w1', 'data.group', sized({ mountError: 'EIO' })),
  ],
  'or can still be read': [
    /present data of logs is kept/,
    group('data.group', 'w1', ['db', 'logs']),
    currentCopy('w1', 'data.group', sized({ mountError: 'read-only', usedBytes: 1 })),
  ],
})

const ON_W3 = 'volume/db: w3, main'
const perNode = (maxReplicas: number): ServiceOptions => ({ task: { placement: Placement.create({ maxReplicas }) } })
testTable(
  'a forced restore chooses a node that can run the services',
  [...DB, down('w1'), drained('m1')],
  restore({ force: true }),
  {
    'the first': [ON_W2],
    constraint: [ON_W3, app({}, onlyOn('w3'))],
    'no sizes': [ON_W3, labelled('db', { 'shoal.size': '1G' }), reports('w2', { volumeSizeObstacle: 'no btrfs' })],
    'beside the other volume': [ON_W3, withLogs(), home('logs', 'w3')],
    none: [/no node can run the services/, down('w2'), down('w3')],
  },
)
testTable(
  'a restore respects the maximum of replicas on a node',
  [target('main'), drained('m1')],
  restore({ volume: 'db1', force: true }),
  {
    'a volume of all replicas takes no place': [
      /^volume\/db1: w3/,
      replicas('db'),
      home('logs', 'w3'),
      service('db', [mount('db{{.Task.Slot}}'), readOnly('logs')], { replicas: 2, ...perNode(1) }),
      down('w1'),
    ],
    'its own node': [FIRST, replicas('db', {}, perNode(1))],
    one: ['volume/db1: w3, main', replicas('db', {}, perNode(1)), down('w1')],
    two: ['volume/db1: w2, main', replicas('db', {}, perNode(2)), down('w1')],
  },
)
testTable(
  'a restore under another name goes to the node of the original, or of its services',
  DB,
  restore({ newName: 'new' }),
  {
    'no service': ['volume/new: w1, main'],
    'a service': ['volume/new: w3, main', service('app', [mount('new')], onlyOn('w3'))],
  },
)
testTable('--into needs a volume or its service', DB, restore({ newName: 'new', mayReplace: true }), {
  neither: [/there is no volume new/],
  'a volume': ['volume/new: w2, main', home('new', 'w2')],
  'a service': ['volume/new: w3, main', service('app', [mount('new')], onlyOn('w3'))],
  'a group': [/only one of them is a group/, group('new', 'w2', ['logs'])],
})
testTable(
  'a backup of an older version names its node by host name',
  [target('main')],
  restore({}, snapshot({ nodeId: '' })),
  {
    'that node': [ON_W1, copy('w1', 'db')],
    another: [UNCONFIRMED, copy('w2', 'db')],
  },
)
testTable(
  'restoring one member of a removed group mentions the others',
  [target('main')],
  restore({}, snapshot({ group: 'data.group', members: ['db', 'logs'] })),
  {
    'all removed': [/only db is restored, outside its former group/],
    'the volume exists': [ON_W1, home('db', 'w1')],
    'the group exists': ['volume/db: m1, main', group('data.group', 'w1', ['logs'])],
  },
)
testTable(
  'a restore command needs a service to run in',
  [...DB, labelled('db', { 'shoal.backup.restore-command': 'load' })],
  restore({}, snapshot({ mode: 'command' })),
  {
    none: [/is the output of a command/],
    one: [ON_W1, app(), service('migrate', [mount('db')], { ...JOB, image: 'other' })],
    'two alike': [ON_W1, app(), service('web', [mount('db'), mount('logs')])],
    'two images': [
      /may run in any of the services app and web/,
      app(),
      service('web', [mount('db')], { image: 'other' }),
    ],
  },
)

const verified = (...runs: BackupRun[]): Change =>
  job('db', { verification: BackupVerification.create({ runs, lastSuccess: runs.find((run) => run.ended) ?? null }) })
const usedTarget = (name: string): Change =>
  all(
    backedUp('db', { target: name }),
    job('db', { groupBackups: [endedRun({ target: name })] }),
    verified(endedRun({ target: name })),
  )
testTable(
  'removing a target forgets its backups, and no others',
  DB,
  (tx) => {
    removeTarget(tx, 'main')
    return tx
      .list('backupJob')
      .map(
        ({ lastBackup, groupBackups, verification }) =>
          [lastBackup, groupBackups[0], verification?.runs[0], verification?.lastSuccess].filter(Boolean).length,
      )
  },
  {
    'its own': [[0], usedTarget('main'), job('swarm/main')],
    others: [
      [4],
      usedTarget('second'),
      inProgress('db', {
        target: 'second',
        ...restoreOf('db', { members: [RestoredMember.create({ target: 'second' })] }),
      }),
    ],
    'a member is being restored from it': [
      /is in progress/,
      inProgress('db', {
        target: 'second',
        ...restoreOf('db', { members: [RestoredMember.create({ target: 'main' })] }),
      }),
    ],
  },
)

const verify =
  (request: Partial<StartVerificationRequest>, listed = [snapshot({ volumes: ['logs'] })]): Change =>
  async (tx) => {
    const store = { view: () => tx, update: async (write: Change) => write(tx) } as unknown as Store
    const list = async () => listed
    const started = await startVerification(
      { store, context: () => CONTEXT, list, backups: list },
      StartVerificationRequest.create(request),
    )
    return `${summary(started)}${started.runs[0]!.run!.snapshot ? ', a chosen backup' : ''}`
  }
const GROUP_BACKUP = { snapshot: snapshot({ group: 'data.group', members: ['db'] }) }
const inGroupBackup = all(
  job('db', { groupBackups: [endedRun({ ...GROUP_BACKUP, id: 'group', ended: minutesAgo(1) })] }),
  backedUp('data.group', { ...GROUP_BACKUP, id: 'group' }),
)
testTable(
  'a verification runs on the node of the volume if that can do it',
  [...DB, backedUp('db')],
  verify({ volumes: ['db'] }),
  {
    'it can': [ON_W1],
    down: ['volume/db: m1, main', down('w1')],
    'a backup of another cluster': [ON_W1, remove('backupJob', 'volume/db')],
    'the same is in progress': [ON_W2, verified(activeRun({ hostname: 'w2' }))],
    'one of another backup': [/is in progress/, verified(activeRun({ snapshot: snapshot() }))],
    'one on another target': [/is in progress/, verified(activeRun({ target: 'second' }))],
    'a member': ['volume/data.group: m1, main', inGroupBackup],
    'a former member': ['volume/data.group: m1, main, a chosen backup', inGroupBackup, backedUp('data.group')],
  },
)
testTable(
  'a verification of all backups uses --node for volumes only',
  [...DB, backedUp('db'), job('logs')],
  verify({ node: 'w2' }),
  {
    up: [`${ON_W2}; swarm/main: m1, main`],
    down: [/node w2 is down/, down('w2')],
    'in progress elsewhere': [/is in progress/, verified(activeRun())],
    'a group': ['volume/data.group: w2, main; swarm/main: m1, main', inGroupBackup],
  },
)
testTable(
  'a verification of a target takes its own backups, or those of its last state',
  DB,
  verify({ target: 'main' }),
  {
    'its own': [`${ON_W1}; swarm/main: m1, main`, backedUp('db')],
    none: ['volume/logs: m1, main; swarm/main: m1, main', backedUp('db', { target: 'second' })],
  },
)
testTable('a verification needs backups', DB, verify({}, []), { none: [/there are no backups on target main/] })
testTable('a verification takes several volumes', DB, verify({ volumes: ['db', 'logs'] }), {
  two: [`${ON_W1}; volume/logs: m1, main`],
})
testTable('--at chooses the backup to verify', [...DB, backedUp('db')], verify({ volumes: ['db'], atMs: NOW }), {
  idle: [`${ON_W1}, a chosen backup`],
  'the latest is being verified': [/is in progress/, verified(activeRun())],
})
testTable('--at needs a volume', DB, verify({ atMs: NOW }), { none: [/need the name of one volume/] })
testTable('--at excludes --snapshot', DB, verify({ volumes: ['db'], atMs: NOW, snapshot: 'abcd' }), {
  both: [/either a time or a snapshot/],
})

const secret = (fields: Partial<SecretSpec> = {}): Change =>
  put(
    'secret',
    Secret.create({
      id: 's3',
      spec: SecretSpec.create({
        annotations: annotations('s3'),
        data: Buffer.from('AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b'),
        ...fields,
      }),
    }),
  )
testTable(
  'an S3 target takes its credentials from a plain secret',
  [target('main', { url: 's3:https://s3.example/b', credentialsSecret: 's3' })],
  (tx) => {
    const { credentials, requiredFile } = volumeRepository(accessOf(tx, findTarget(tx, '')), 'db')
    return [credentials.AWS_ACCESS_KEY_ID, requiredFile]
  },
  {
    plain: [['a', ''], secret()],
    missing: [/secret s3 not found/],
    'a driver': [/needs a plain secret/, secret({ driver: { name: 'vault', options: {} } })],
    'a template': [/needs a plain secret/, secret({ templating: { name: 'golang', options: {} } })],
  },
)
testTable('backup labels are checked at their limits', [], admissionOf(backups, 'app'), {
  'no pause': [/give a duration/, app({ 'shoal.backup.max-pause': '0s' })],
  'a long stop': ['', app({ 'shoal.backup.max-pause': '1h', 'shoal.backup.mode': 'stop' })],
  'an empty command': [/give a shell command/, app({ 'shoal.backup.command': '[]' })],
  'too many backups': [/give counts/, app({ 'shoal.backup.keep': 'daily=100001' })],
  'a global service with a home': ['', app({ ...DAILY, 'shoal.home': 'one' }, GLOBAL)],
})
testTable('a rollback is not refused for its backup labels', [], admissionOf(backups, 'app', true), {
  invalid: ['', app({ 'shoal.backup': 'often' })],
})

testTable(
  'under a new name, the output of a command is restored as a file',
  DB,
  restore({ newName: 'new' }, snapshot({ mode: 'command' })),
  { 'no restore command': ['volume/new: w1, main'] },
)

const listedRuns = (tx: Transaction, name: string): BackupSnapshot[] =>
  jobOf(tx, `volume/${name}`).runs.map((run) => run.snapshot!)
const ofGroup = (members: string[], fields: Partial<BackupSnapshot> = {}): Change =>
  backedUp('data.group', { snapshot: snapshot({ id: 'group', group: 'data.group', members, ...fields }) })
const ofLogs = (fields: Partial<BackupSnapshot> = {}): Change =>
  backedUp('logs', { snapshot: snapshot({ id: 'own', ...fields }) })
const failedLoad = (mode: string): Change =>
  job('data.group', {
    runs: [
      endedRun({
        error: 'EIO',
        snapshot: snapshot({ id: 'group', members: ['db'] }),
        ...restoreOf('logs', {
          isEmptied: true,
          members: [RestoredMember.create({ name: 'logs', snapshot: snapshot({ mode }) })],
        }),
      }),
    ],
  })
testTable(
  "a member that a group's backup lacks gets its own backup only if its data is lost",
  [target('main'), group('data.group', 'w1', ['db', 'logs'])],
  async (tx) => {
    const choice = {
      group: 'data.group',
      target: findTarget(tx, ''),
      backups: listedRuns(tx, 'data.group'),
      atMs: NOW - 60_000,
      id: '',
      isForced: true,
    }
    const members = await chooseMembers(tx, choice, async (_, name) => listedRuns(tx, name))
    return members.map((member) => `${member.name}: ${member.snapshot!.id}`).join(', ')
  },
  {
    'it has its data': ['db: group', ofGroup(['db']), ofLogs()],
    lost: ['db: group, logs: own', ofGroup(['db']), ofLogs(), down('w1')],
    'emptied by a failed restore': ['db: group, logs: own', failedLoad('command'), ofLogs()],
    'which has restored its files': ['db: group', failedLoad('pause'), ofLogs()],
    'its backup is too late': ['db: group', ofGroup(['db']), ofLogs({ timeMs: NOW }), down('w1')],
    'that of the group is': ['logs: own', ofGroup(['db'], { timeMs: NOW }), ofLogs(), down('w1')],
    'a dump': ['db: group', ofGroup(['db']), ofLogs({ mode: 'command' }), down('w1')],
    'with a restore command': [
      'db: group, logs: own',
      ofGroup(['db']),
      ofLogs({ mode: 'command' }),
      down('w1'),
      labelled('logs', { 'shoal.backup.restore-command': 'load' }),
    ],
    'only its own': [/only of logs from before/, ofLogs()],
    'no backup at all': [/there is no backup of group data.group on target main$/],
    'only of former members': [/are not in group data.group now/, ofGroup(['old']), home('old', 'w1'), ofLogs()],
  },
)

testTable(
  'a pin waits for the runs that use its repository',
  DB,
  (tx) => {
    for (const name of ['', 'db']) requireNoRun(tx, name, 'main')
  },
  {
    none: [undefined],
    'the state': [/state is being saved/, inProgress('swarm/main')],
    'a restore from it': [/of volume db is in progress/, inProgress('logs', restoreOf('db'))],
  },
)
