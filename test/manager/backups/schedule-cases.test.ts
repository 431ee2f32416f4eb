import {
  type BackupRun,
  BackupVerification,
  CopyState,
  RestoredMember,
  Schedule,
  Secret,
  SecretSpec,
  StoreSnapshot,
  TaskReadiness,
  TaskState,
  type Timestamp,
  type VolumeCopy,
} from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { blockedBackupProblems } from '../../../src/manager/backups/admission.js'
import { unconfirmedBackupProblems } from '../../../src/manager/backups/confirmation.js'
import { downtimeProblems } from '../../../src/manager/backups/downtime-problems.js'
import { backups, isPartlyLoaded } from '../../../src/manager/backups/index.js'
import { endRun, jobOf } from '../../../src/manager/backups/jobs.js'
import { planRebuild } from '../../../src/manager/backups/rebuild.js'
import { reconcileJobs } from '../../../src/manager/backups/schedules.js'
import { serviceImages } from '../../../src/manager/backups/service-images.js'
import {
  activeVerification,
  endVerification,
  reconcileVerifications,
  withoutPendingVerification,
} from '../../../src/manager/backups/verifications.js'
import { millis } from '../../../src/manager/objects/index.js'
import type { Transaction } from '../../../src/manager/store/index.js'
import { findVolume, volumeName } from '../../../src/manager/volume-model/lookup.js'
import { annotations } from '../support/service-spec.js'
import {
  activeRun,
  all,
  backedUp,
  type Change,
  copy,
  down,
  emptyDisk,
  endedRun,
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
  put,
  readOnly,
  remove,
  restoreOf,
  STOPPING,
  service,
  serviceFields,
  snapshot,
  target,
  task,
  volume,
} from '../support/state.js'
import { newId, problemsOf, testTable } from '../support/table.js'

const CONTEXT = { nowMs: NOW, newId, selfId: 'm1' }
const HOURLY = { 'shoal.backup': '0 * * * *' }
const schedule = Schedule.create({ cron: '0 * * * *' })
const DAY = 24 * 60
const DB = [target('main'), home('db', 'w1')]
const APP = service('app', [mount('db', HOURLY)])
const failed = (fields: Partial<BackupRun> = {}): BackupRun => endedRun({ error: 'EIO', ...fields })
const nextText = (next: Timestamp | null): string => (next ? `in ${(millis(next) - NOW) / 60_000} minutes` : 'never')
const reconciled =
  (id: string): Change =>
  (tx) => {
    reconcileJobs(tx, CONTEXT)
    const stored = tx.get('backupJob', id)
    if (!stored) return 'removed'
    const run = stored.runs.at(-1)
    if (run && !run.ended) return run.waitingFor || `on ${run.nodeId}`
    return stored.isSuspended
      ? 'suspended'
      : stored.error || [run?.error, nextText(stored.next)].filter(Boolean).join(', ')
  }
const WAITS = inProgress('db', { waitingFor: 'replicas' })

testTable(
  'a backup that is due begins unless its volume is busy',
  [...DB, APP, job('db', { schedule, next: minutesAgo(30) })],
  reconciled('volume/db'),
  {
    idle: ['on w1'],
    'another schedule': ['in 30 minutes', job('db', { schedule: Schedule.create({ cron: '@daily' }) })],
    moving: ['in -30 minutes', moving('db', 'w2')],
    'read by a restore': ['in -30 minutes', inProgress('logs', restoreOf('db'))],
    incomplete: ['in -30 minutes', job('db', { partlyLoadedCopyId: 'db-copy' })],
    'but replaced since': ['on w1', job('db', { partlyLoadedCopyId: 'old' })],
    down: ['node w1 is down, in 10 minutes', down('w1')],
    'for the third time': ['node w1 is down, in 30 minutes', down('w1'), job('db', { runs: [failed(), failed()] })],
    'a waiting one follows a move': ['on w2', WAITS, home('db', 'w2')],
    'after its end': ['the volume is being moved or restored', WAITS, moving('db', 'w2')],
    'and waits for a restore': ['the volume is being moved or restored', WAITS, inProgress('logs', restoreOf('db'))],
    'it has joined a group': [/run "shoal backup run data.group", never/, WAITS, group('data.group', 'w1', ['db'])],
    'during a restore': [
      /run "shoal volume restore db", never/,
      inProgress('db', restoreOf('db')),
      group('data.group', 'w1', ['db']),
    ],
  },
)

const BY_SERVICE = job('db', { isScheduledByService: true })
testTable(
  'a schedule is suspended when its service is gone, and a job without any record is removed',
  [...DB, labelled('db', HOURLY), job('db')],
  reconciled('volume/db'),
  {
    'created by hand': ['in 30 minutes'],
    'by a service': ['suspended', BY_SERVICE],
    'by a stack': ['suspended', remove('backupJob', 'volume/db'), labelled('db', { ...HOURLY, [STACK_LABEL]: 'shop' })],
    'with a command': ['suspended', backedUp('db', { snapshot: snapshot({ mode: 'command' }) })],
    'an old task still writes': ['in 30 minutes', BY_SERVICE, APP, task('app.1', 'w1'), service('app')],
    'it is stopping': ['suspended', BY_SERVICE, APP, task('app.1', 'w1', STOPPING), service('app')],
    'its service is being removed': [
      'suspended',
      BY_SERVICE,
      APP,
      task('app.1', 'w1'),
      serviceFields('app', { pendingDelete: true }),
    ],
    'the volume is removed': ['removed', BY_SERVICE, remove('volume', 'db'), emptyDisk('w1')],
    'no schedule': ['removed', labelled('db', { [STACK_LABEL]: 'shop' })],
    'an invalid one': [/^label shoal.backup/, labelled('db', { 'shoal.backup': 'often' })],
    incomplete: ['never', labelled('db', {}), job('db', { partlyLoadedCopyId: 'db-copy' })],
    verified: [
      'never',
      labelled('db', {}),
      job('db', { verification: BackupVerification.create({ runs: [endedRun()] }) }),
    ],
  },
)

const stateDue = (minutes: number): Change => job('swarm/main', { next: minutesAgo(minutes) })
testTable("the swarm's state is saved daily, and after the backups of volumes", DB, reconciled('swarm/main'), {
  'new target': ['in 1 minutes'],
  'read-only': ['removed', target('main', { isReadOnly: true })],
  saved: ['in 1430 minutes', backedUp('swarm/main')],
  failed: ['EIO, in 50 minutes', job('swarm/main', { runs: [failed()] })],
  'a clock was ahead': ['in 1 minutes', stateDue(-2 * DAY)],
  due: ['on m1', stateDue(1)],
  'in progress': ['on w1', stateDue(1), inProgress('swarm/main')],
  'during a backup': ['in -1 minutes', stateDue(1), inProgress('db')],
  'for too long': ['on m1', stateDue(6), inProgress('db')],
  'to another target': ['on m1', stateDue(1), inProgress('db', { target: 'second' })],
  'that waits': ['on m1', stateDue(1), WAITS, moving('db', 'w2')],
  'during a restore': ['on m1', stateDue(1), inProgress('db', restoreOf('db'))],
})

const verifications = (name: string, ...runs: BackupRun[]): Change =>
  job(name, { verification: BackupVerification.create({ schedule, next: minutesAgo(30), runs }) })
testTable(
  "a scheduled verification includes the swarm's state once a day",
  [
    ...DB,
    labelled('db', { 'shoal.backup.verify': schedule.cron }),
    backedUp('db'),
    backedUp('swarm/main'),
    verifications('db'),
  ],
  (tx) => {
    reconcileVerifications(tx, CONTEXT)
    return tx
      .list('backupJob')
      .flatMap((stored) => (activeVerification(stored)?.due ? stored.id : []))
      .sort()
      .join()
  },
  {
    'never verified': ['swarm/main,volume/db'],
    recently: ['volume/db', verifications('swarm/main', endedRun())],
    yesterday: ['swarm/main,volume/db', verifications('swarm/main', endedRun({ started: minutesAgo(DAY) }))],
    failed: ['swarm/main,volume/db', verifications('swarm/main', failed())],
    'in progress': ['volume/db', verifications('swarm/main', activeRun())],
    'that of the volume is': ['', verifications('db', activeRun())],
    suspended: ['', job('db', { isSuspended: true })],
    'another schedule': ['', labelled('db', { 'shoal.backup.verify': '@daily' })],
  },
)

testTable(
  'a failed verification is repeated if a backup ran meanwhile',
  [verifications('db', activeRun())],
  (tx) => {
    endVerification(tx, 'volume/db', 'active', { error: 'EIO' }, NOW)
    const { error, retries } = jobOf(tx, 'volume/db').verification!.runs.at(-1)!
    return error || retries
  },
  {
    before: ['EIO', backedUp('db')],
    meanwhile: [1, backedUp('db', { ended: minutesAgo(0) })],
    still: [1, inProgress('db')],
    'a restore': ['EIO', inProgress('db', restoreOf('db'))],
    'three times': ['EIO', inProgress('db'), verifications('db', activeRun({ retries: 2 }))],
    'another verification has begun': [0, verifications('db', activeRun({ id: 'later' }))],
  },
)

const shrunk = (hostname = 'w1', sizeBytes = 100): Change =>
  job('db', { shrinkage: { previous: snapshot({ hostname, sizeBytes }), sizeBytes: 10, timeMs: NOW } })
testTable(
  'a backup of the former size ends the report that it has shrunk',
  [...DB, inProgress('db')],
  (tx) => {
    endRun(
      tx,
      'volume/db',
      'active',
      { snapshot: snapshot({ sizeBytes: 100, hasHome: findVolume(tx, 'db') !== null }) },
      NOW,
    )
    return problemsOf(backups.problems)(tx)
  },
  {
    'it has': ['', shrunk()],
    'still small': [/^backup_shrunk/, shrunk('w1', 300)],
    'after a move': ['', shrunk('w2')],
    "another node's volume": [/^backup_shrunk/, shrunk('w2'), remove('volume', 'db')],
    'the result of a cancelled run': [/^backup_shrunk/, shrunk(), inProgress('db', { id: 'later' })],
  },
)

const runs = (...list: BackupRun[]): Change => job('db', { runs: list })
const OLD = { ended: minutesAgo(DAY + 1) }
const SCHEDULED = job('db', { schedule })
const REMOVED = all(remove('volume', 'db'), emptyDisk('w1'))
const verifiedByHand = (name: string, ...list: BackupRun[]): Change =>
  job(name, { verification: BackupVerification.create({ runs: list }) })
const member = (from: string): RestoredMember =>
  RestoredMember.create({ name: 'logs', snapshot: snapshot({ group: from }) })
testTable(
  'a failure is a problem until it is made up for, or for a day if no schedule repeats the run',
  DB,
  problemsOf(backups.problems),
  {
    'a backup': [/^backup_failed db: was not backed up to main on w1: EIO \(it has no backup\)/, runs(failed())],
    yesterday: ['', runs(failed(OLD))],
    'with a schedule': [/^backup_failed/, runs(failed(OLD)), SCHEDULED],
    'of the state': [/^backup_failed/, job('swarm/main', { runs: [failed(OLD)] })],
    repeated: ['', runs(failed(), endedRun())],
    'being repeated': [/^backup_failed/, runs(failed(), activeRun())],
    'restored since': [/^backup_failed/, runs(failed(), endedRun(restoreOf('db')))],
    'being restored': [/^backup_failed/, runs(failed(), activeRun(restoreOf('db')))],
    suspended: ['', runs(failed({ due: minutesAgo(30) })), job('db', { isSuspended: true })],
    'suspended, by hand': [/^backup_failed/, runs(failed()), job('db', { isSuspended: true })],
    'in a later backup of a group': [
      '',
      runs(failed()),
      job('db', { groupBackups: [endedRun({ ended: minutesAgo(1) })] }),
    ],
    'in an earlier one': [/^backup_failed/, runs(failed()), job('db', { groupBackups: [endedRun(OLD)] })],
    'a member': ['', runs(failed()), group('data.group', 'w1', ['db'])],
    removed: ['', runs(failed()), REMOVED],
    'but still scheduled': [/^backup_failed/, runs(failed()), REMOVED, SCHEDULED],
    'or misconfigured': [/^backup_misconfigured/, REMOVED, job('db', { error: 'invalid' })],
    'a restore of a new volume': [
      /^restore_failed .* restore --snapshot abcd logs --as db$/,
      runs(failed(restoreOf('logs'))),
      REMOVED,
    ],
    'of a group': [
      /restore --snapshot abcd db, which discards/,
      runs(failed(restoreOf('db', { members: [member('db')] }))),
    ],
    'from several backups': [/restore db, which discards/, runs(failed(restoreOf('db', { members: [member('')] })))],
    'a restore yesterday': ['', runs(failed({ ...OLD, ...restoreOf('db') })), SCHEDULED],
    'a second restore': [
      '',
      runs(failed(restoreOf('db')), activeRun(restoreOf('db', { isEmptied: true }))),
      job('db', { partlyLoadedCopyId: 'db-copy', next: minutesAgo(30) }),
    ],
    'a long restore': ['', inProgress('db', { ...restoreOf('db'), started: minutesAgo(10) })],
    'a warning': [/^backup_unreliable/, backedUp('db', { dataWarnings: ['torn'] })],
    'an old warning': ['', backedUp('db', { ...OLD, dataWarnings: ['torn'] })],
    'of a schedule': [/^backup_unreliable/, backedUp('db', { ...OLD, dataWarnings: ['torn'] }), SCHEDULED],
    'many images': [/a; b; c; and 1 more;/, backedUp('swarm/main', { imageErrors: ['a', 'b', 'c', 'd'] })],
    'a verification': [/^backup_verification_failed db: .*never verified/, verifiedByHand('db', failed())],
    'an old verification': ['', verifiedByHand('db', failed(OLD))],
    'with scheduled backups': [/^backup_verification_failed/, verifiedByHand('db', failed(OLD)), SCHEDULED],
    'or verifications': [/^backup_verification_failed/, verifications('db', failed(OLD))],
    'or of the state': [/^backup_verification_failed/, verifiedByHand('swarm/main', failed(OLD))],
    'a new target has passed': [
      '',
      verifiedByHand('db', failed(), endedRun({ target: 'second', snapshot: snapshot({ timeMs: 1 }) })),
    ],
  },
)

const suspendedFor = (minutes: number): Change =>
  task(
    'app.1',
    'w1',
    inState(TaskState.TASK_RUNNING, { readiness: TaskReadiness.READINESS_SUSPENDED, timestamp: minutesAgo(minutes) }),
  )
testTable(
  'a task that a backup suspends for too long is a problem',
  [...DB, APP, inProgress('db'), suspendedFor(3)],
  problemsOf([downtimeProblems]),
  {
    'the only one': [/^critical backup_downtime app: .* shoal backup cancel db/],
    'one of two': [/^backup_downtime/, task('app.2', 'w1')],
    'not for long': ['', suspendedFor(1)],
    down: ['', down('w1')],
    'after the backup': [/the backup has ended/, backedUp('db')],
    'an invalid label': [/backup_downtime/, service('app', [mount('db', { 'shoal.backup': 'often' })])],
  },
)

const byHand = (nodeId: string, fields: Partial<VolumeCopy> = {}): Change =>
  copy(nodeId, 'logs', { labels: HOURLY, ...fields })
const UNCONFIRMED = /^backup_unconfirmed w2/
testTable("a worker's own schedule needs confirmation", [byHand('w2')], problemsOf([unconfirmedBackupProblems]), {
  'new': [UNCONFIRMED],
  down: ['', down('w2')],
  retired: ['', byHand('w2', { state: CopyState.COPY_RETIRED })],
  NFS: ['', byHand('w2', { isExternal: true })],
  confirmed: ['', job('logs', { confirmed: { nodeIds: ['w2'], labels: HOURLY } })],
  'for another node': [UNCONFIRMED, job('logs', { confirmed: { nodeIds: ['w1'], labels: HOURLY } })],
  'with other labels': [UNCONFIRMED, job('logs', { confirmed: { nodeIds: ['w2'], labels: {} } })],
  'an older version followed it': ['', job('logs', { confirmed: null, schedule })],
  'or tried to': ['', job('logs', { confirmed: null, error: 'no target' })],
  'or made a backup there': ['', job('logs', { confirmed: null }), backedUp('logs', { nodeId: 'w2' })],
  'or elsewhere': [UNCONFIRMED, job('logs', { confirmed: null }), backedUp('logs')],
  'a mount replaces it': ['', service('app', [mount('logs', { a: 'b' })])],
  'it is from a former service': ['', job('logs', { isScheduledByService: true })],
  'on the home': [UNCONFIRMED, home('logs', 'w2')],
  'which has it': ['', home('logs', 'w2'), labelled('logs', HOURLY)],
  'or has other labels': ['', home('logs', 'w2'), labelled('logs', { a: 'b' })],
  'not on the home': ['', home('logs', 'w1')],
  'a group': ['', group('logs', 'w2', ['a'])],
})

const rebuild = (tx: Transaction, credentials = {}) =>
  planRebuild(
    StoreSnapshot.create({
      nodes: [...tx.list('node')],
      services: [...tx.list('service')],
      tasks: [...tx.list('task')],
      volumes: [...tx.list('volume')],
      secrets: [...tx.list('secret')],
      backupJobs: [...tx.list('backupJob')],
      backupTargets: [...tx.list('backupTarget')],
    }),
    {
      access: { url: '/new', key: 'main', credentials },
      atMs: 0,
      restoresVolumes: true,
      isReadOnly: false,
      nowMs: NOW,
      newId,
    },
  )
testTable(
  'a rebuild restores the volumes that have a service and a backup',
  DB,
  (tx) => {
    const { plan, state } = rebuild(tx)
    const restores = plan.restores.map(
      ({ run }) =>
        `${run.restore!.volume} of ${state.volumes.find((v) => volumeName(v) === run.restore!.volume)!.homeHostname}`,
    )
    return Object.entries({ ...plan, restores })
      .flatMap(([key, list]) => (list.length > 0 ? `${key}: ${list}` : []))
      .join('; ')
  },
  {
    both: ['restores: db of w1', APP, backedUp('db', { hostname: 'w2' })],
    'no service': ['unused: db', backedUp('db')],
    'no backup': ['withoutBackup: db', APP, job('db')],
    'no home': ['restores: db of w2', APP, REMOVED, backedUp('db'), task('app.1', 'w2')],
    'and two writers': ['restores: db of w1', APP, REMOVED, backedUp('db'), task('app.1', 'w2'), task('app.2', 'w3')],
    'another replica has a later backup': [
      /^restores: db2 of w1; warnings: db1 is not restored/,
      REMOVED,
      service('app', [mount('db{{.Task.Slot}}', { 'shoal.backup.replicas': 'one' })], { replicas: 2 }),
      home('db1', 'w1'),
      backedUp('db1', OLD),
      backedUp('db2'),
    ],
    'a state from another target': [/does not have this target/, target('main', { key: 'other' })],
  },
)

const KEYS = 'AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\n'
const secret = (id: string, text: string): Change =>
  put(
    'secret',
    Secret.create({ id, spec: SecretSpec.create({ annotations: annotations(id), data: Buffer.from(text) }) }),
  )
testTable(
  'a rebuild stores the present location and credentials of its target only',
  [target('main', { credentialsSecret: 's3' }), target('second'), secret('other', 'kept')],
  (tx) => {
    const { backupTargets, secrets } = rebuild(tx, { AWS_ACCESS_KEY_ID: 'a', AWS_SECRET_ACCESS_KEY: 'b' }).state
    return [
      ...backupTargets.map((t) => `${t.url} ${t.credentialsSecret}`.trim()),
      ...secrets.map((s) => Buffer.from(s.spec!.data).toString()),
    ]
  },
  {
    changed: [['/new s3', '/mnt/second', 'kept', KEYS], secret('s3', 'old')],
    'the same': [['/new s3', '/mnt/second', 'kept', `# mine\n${KEYS}`], secret('s3', `# mine\n${KEYS}`)],
    'a directory before': [/was a directory/, target('main', { credentialsSecret: '' })],
  },
)

testTable(
  'the images of services and of their wanted tasks are backed up',
  [service('app', [], { image: 'old' }), task('app.1', 'w1'), service('app', [], { image: 'new' })],
  (tx) => serviceImages(tx.list('service'), tx.list('task')).map(({ reference }) => reference),
  {
    running: [['old', 'new']],
    stopping: [['new'], task('app.1', 'w1', STOPPING)],
    failed: [['new'], task('app.1', 'w1', inState(TaskState.TASK_FAILED))],
    removed: [[], serviceFields('app', { pendingDelete: true })],
  },
)

const WITH_MINIMUM = [
  ...DB,
  service('app', [mount('db')], { replicas: 2, labels: { 'shoal.min-available': '1' } }),
  task('app.1', 'w1'),
]
testTable(
  'a backup is cancelled if its pause would now take the last available task',
  [...WITH_MINIMUM, inProgress('db')],
  reconciled('volume/db'),
  {
    'it would': [/^cancelled, since service app would have 0/],
    forced: ['on w1', inProgress('db', { isForced: true })],
    'another is about to be stable': ['on w1', task('app.2', 'w2', inState(TaskState.TASK_RUNNING))],
    'it only reads': [
      'on w1',
      remove('task', 'app.1'),
      service('app', [readOnly('db')], { labels: { 'shoal.min-available': '1' } }),
      task('app.1', 'w1'),
    ],
  },
)
testTable(
  'a backup that has waited five minutes for the minimum is a problem',
  [...WITH_MINIMUM, inProgress('db', { waitingFor: 'replicas', started: minutesAgo(6) })],
  problemsOf([blockedBackupProblems]),
  {
    'it has': [/^backup_blocked db/],
    'not yet': ['', WAITS],
    'for something else': ['', task('app.2', 'w2')],
    'it runs': ['', inProgress('db', { started: minutesAgo(6) })],
  },
)

testTable(
  'a failed restore removes only the record that it has created, and marks only a volume that it has emptied',
  [inProgress('db', restoreOf('db'))],
  (tx) => {
    endRun(tx, 'volume/db', 'active', { error: 'EIO' }, NOW)
    const stored = findVolume(tx, 'db')
    return isPartlyLoaded(jobOf(tx, 'volume/db')) ? 'incomplete' : stored?.move ? 'moving' : stored ? 'kept' : 'removed'
  },
  {
    'a new volume': ['removed', moving('db', 'w1', { id: 'active', copyId: 'active' })],
    'a new group': ['kept', moving('db', 'w1', { id: 'active', copyId: 'active' }), volume('db', { isGroup: true })],
    'an existing volume': ['kept', home('db', 'w1'), moving('db', 'w1', { id: 'active', copyId: 'active' })],
    'another move': ['moving', moving('db', 'w1')],
    'after the switch': ['kept', volume('db', { copyId: 'active' })],
    'to an empty volume': [
      'incomplete',
      volume('db', { copyId: 'active' }),
      inProgress('db', restoreOf('db', { isEmptied: true })),
    ],
  },
)

testTable(
  'a restore of earlier data ends the report that a backup has shrunk',
  [...DB, shrunk()],
  (tx) => {
    endRun(tx, 'volume/db', 'active', {}, NOW)
    return problemsOf(backups.problems)(tx)
  },
  {
    'the earlier backup': ['', inProgress('db', { ...restoreOf('db'), snapshot: snapshot() })],
    'the small one': [/^backup_shrunk/, inProgress('db', { ...restoreOf('db'), snapshot: snapshot({ timeMs: NOW }) })],
    'of another volume': ['', inProgress('db', restoreOf('logs'))],
    'a whole group': ['', inProgress('db', restoreOf('db', { members: [member('db')] }))],
    'one member': [/^backup_shrunk/, inProgress('db', restoreOf('logs', { members: [member('db')] }))],
  },
)

testTable(
  'a restored swarm has no verification in progress',
  [job('db')],
  (tx) => withoutPendingVerification(jobOf(tx, 'volume/db')).verification?.runs.map(({ id }) => id),
  {
    'never verified': [undefined],
    'in progress': [['ended'], verifications('db', endedRun(), activeRun())],
  },
)
