import test from 'ava'
import { BackupSnapshot, ContainerSpec, Driver, Mount, MountType, ServiceMode, ServiceSpec, TaskSpec } from '#proto'
import { parseMount } from '../../../src/cli/container/create-options.js'
import { chooseSnapshot } from '../../../src/manager/backups/jobs.js'
import {
  checkBackupLabels,
  parsePolicy,
  restoreCommandWarnings,
  widestKeep,
} from '../../../src/manager/backups/policy.js'
import {
  credentialsText,
  newKey,
  parseCredentials,
  parseKey,
  parseTargetUrl,
  stateRepository,
  volumeRepository,
} from '../../../src/manager/backups/targets.js'

const NOW = Date.UTC(2026, 0, 1)

test('without labels a volume is paused for at most a minute, and every backup is kept', (t) => {
  t.deepEqual(parsePolicy({}, NOW), {
    ...{ schedule: null, target: '', mode: 'pause', keep: {} },
    ...{ command: [], restoreCommand: [], suspendMaxMs: 60_000, maxShrinkPercent: 50 },
    verifySchedule: null,
    verifyCommand: [],
  })
})

test('labels are read whatever their case and spacing', (t) => {
  const labels = {
    'shoal.backup': ' 0 3 * * * ',
    'shoal.backup.keep': 'Daily=7, weekly=4',
    'shoal.backup.mode': 'Stop',
  }
  t.like(parsePolicy({ ...labels, 'shoal.backup.timezone': 'Europe/Berlin', 'shoal.backup.max-pause': '5m' }, NOW), {
    schedule: { cron: '0 3 * * *', timeZone: 'Europe/Berlin' },
    ...{ keep: { daily: 7, weekly: 4 }, mode: 'stop', suspendMaxMs: 300_000 },
  })
})

test('a command implies its mode, and is run by the shell unless it is a JSON array', (t) => {
  const commandOf = (text: string) => parsePolicy({ 'shoal.backup.command': text }, NOW)
  t.like(commandOf('pg_dump shop'), { mode: 'command', command: ['/bin/sh', '-c', 'pg_dump shop'] })
  t.deepEqual(commandOf('[ "pg_dump", "shop" ]').command, ['pg_dump', 'shop'])
  t.deepEqual(commandOf('[ "$A" = b ] && dump').command, ['/bin/sh', '-c', '[ "$A" = b ] && dump'])
})

test('a wrong label is refused with its value and the remedy', (t) => {
  const cases: [Record<string, string>, RegExp][] = [
    [{ 'shoal.backup': 'true' }, /schedule "true": give minute/],
    [{ 'shoal.backup': '0 0 30 2 *' }, /never due/],
    [{ 'shoal.backup': '@daily', 'shoal.backup.timezone': 'Mars' }, /time zone "Mars"/],
    [{ 'shoal.backup.timezone': 'UTC' }, /needs a schedule/],
    [{ 'shoal.backup.kepp': '3' }, /shoal.backup.kepp=3: unknown label/],
    [{ 'shoal.backup.keep': '7' }, /keep=7: give counts/],
    [{ 'shoal.backup.keep': 'daily=0' }, /give counts/],
    [{ 'shoal.backup.keep': 'daily=1,daily=2' }, /give counts/],
    [{ 'shoal.backup.mode': 'hot\u001b[2J' }, /mode=hot\\x1b\[2J: use one of pause/],
    [{ 'shoal.backup.mode': 'command' }, /needs the label shoal.backup.command/],
    [{ 'shoal.backup.mode': 'live', 'shoal.backup.command': 'x' }, /the mode is "command"/],
    [{ 'shoal.backup.command': '["a", 1]' }, /JSON array of strings/],
    [{ 'shoal.backup.max-shrink': '0.5' }, /max-shrink=0.5: give a percentage/],
    [{ 'shoal.backup.max-shrink': '101%' }, /give a percentage/],
    [{ 'shoal.backup.max-pause': '2h' }, /at most 1h/],
    [{ 'shoal.backup.max-pause': '5s', 'shoal.backup.mode': 'live' }, /pauses nothing/],
  ]
  for (const [labels, message] of cases) t.throws(() => parsePolicy(labels, NOW), { code: 'badBackupLabel', message })
})

test('backup labels are refused on a volume whose data is not in one place', (t) => {
  const check = (mount: Partial<Mount>, mode: Partial<ServiceMode> = { replicated: { replicas: 1 } }): boolean => {
    const mounts = [
      Mount.create({ type: MountType.VOLUME, target: '/d', volumeLabels: { 'shoal.backup': '@daily' }, ...mount }),
    ]
    const task = TaskSpec.create({ container: ContainerSpec.create({ mounts }) })
    return checkBackupLabels(ServiceSpec.create({ task, mode: ServiceMode.create(mode) }), NOW)
  }
  t.true(check({ source: 'db' }))
  t.true(check({ source: 'db-{{.Task.Slot}}' }))
  t.false(check({ source: 'db', volumeLabels: { 'shoal.backups': 'x' } }))
  const nfs = Driver.create({ name: 'local', options: { type: 'nfs' } })
  for (const mount of [{}, { source: 'db-{{.Task.ID}}' }, { source: 'db', volumeDriver: nfs }])
    t.throws(() => check(mount), { message: /need a local volume without driver options/ })
  t.throws(() => check({ source: 'db', volumeLabels: { 'shoal.backup': '@daily', 'shoal.home': 'none' } }), {
    message: /marks a cache/,
  })
  t.throws(() => check({ source: 'db' }, { global: {} }), { message: /a global service/ })
})

test("the swarm's state is kept as long as any volume's backups", (t) => {
  t.deepEqual(widestKeep([{ daily: 7 }, { daily: 3, weekly: 4 }]), { daily: 7, weekly: 4 })
  t.deepEqual(widestKeep([{ daily: 7 }, {}]), {})
})

test('locations get one normal form', (t) => {
  t.is(parseTargetUrl('/mnt//backups/'), '/mnt/backups')
  for (const url of ['s3:https://s3.example.com/b/p/', 's3:s3.example.com/b/p', 'S3://s3.example.com/b//p'])
    t.is(parseTargetUrl(url), 's3:https://s3.example.com/b/p')
  t.is(parseTargetUrl('s3:http://10.0.0.1:8333/b'), 's3:http://10.0.0.1:8333/b')
  for (const url of [
    '',
    '/',
    'backups',
    's3:https://s3.example.com',
    'https://s3.example.com/b',
    'rclone:x:y',
    '/a\nb',
  ])
    t.throws(() => parseTargetUrl(url), { code: 'badTarget' }, url)
})

test('a bucket without its server is refused with the form to use', (t) => {
  t.throws(() => parseTargetUrl('s3://my-bucket/backups'), { message: /amazonaws.com\/my-bucket\/backups$/ })
  t.throws(() => parseTargetUrl('s3://my-bucket'), { message: /give the S3 server too/ })
  t.is(parseTargetUrl('s3://minio:9000/b'), 's3:https://minio:9000/b')
})

test('a comment after a credential is dropped, and what could be misread is refused with its line', (t) => {
  const read = (id: string, secret = 's') =>
    Object.values(
      parseCredentials(Buffer.from(`[default] # us\nAWS_ACCESS_KEY_ID=${id}\nAWS_SECRET_ACCESS_KEY=${secret}`), 'f'),
    )
  for (const id of ['id # backup user', 'id\t#x', '"id" # "x"', "'id';", ' id ; x'])
    t.deepEqual(read(id), ['id', 's'], id)
  t.deepEqual(read('id', 'a#b;c'), ['id', 'a#b;c'])
  t.deepEqual(read('id', '"a # b" # c'), ['id', 'a # b'])
  for (const id of ['"id', '"id"x', 'id backup user', '$KEY_ID', 'id AWS_REGION=x'])
    t.throws(() => read(id), { code: 'badCredentials', message: /^f, line 2: / }, id)
  t.throws(() => read(' # none'), { message: 'f has no AWS_ACCESS_KEY_ID' })
  for (const secret of ['a # b', "it's #1", '$HOME', '"a"']) {
    const credentials = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: secret }
    t.deepEqual(parseCredentials(Buffer.from(credentialsText(credentials)), 'f'), credentials)
  }
})

test('a password in a URL is refused without being repeated', (t) => {
  const { message } = t.throws(() => parseTargetUrl('s3:https://me:hunter2@s3.example.com/b'))
  t.notRegex(message, /hunter2/)
})

test('credentials are read as editors and AWS save them, and never quoted', (t) => {
  const expected = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'a/b=' }
  const files = [
    Buffer.from('AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a/b='),
    Buffer.from('\ufeff# S3\r\nexport AWS_ACCESS_KEY_ID="id"\r\nAWS_SECRET_ACCESS_KEY=\'a/b=\'\r\n', 'utf16le'),
    Buffer.from('[default]\naws_access_key_id = id\naws_secret_access_key = a/b=\n'),
  ]
  for (const file of files) t.deepEqual(parseCredentials(file, 'secret s3'), expected)
  for (const text of ['hunter2', 'RESTIC_PASSWORD_COMMAND=hunter2', 'AWS_SECRET_ACCESS_KEY=hunter2']) {
    const { message } = t.throws(() => parseCredentials(Buffer.from(text), 'secret s3'), { code: 'badCredentials' })
    t.notRegex(message, /hunter2/)
  }
})

test('a key is found in saved output, and each repository has a password of its own', (t) => {
  const key = newKey()
  t.is(parseKey(`Target main added.\r\n${key.toUpperCase()}\r\n`), key)
  t.throws(() => parseKey(key.slice(0, -1)), { code: 'badKey' })
  const access = { url: '/mnt/b', key: `SHLKEY-1-${'0'.repeat(64)}`, credentials: {} }
  // Existing backups depend on this value: printf %s "volumes/db:$key" | sha256sum
  t.is(volumeRepository(access, 'db').password, '0a2990b2c50de8c7ea23da670249974e33b371a217d060c1a59279b66378539c')
  t.not(stateRepository(access, 'c').password, volumeRepository(access, 'swarm').password)
})

test('a time as "backup ls" shows it selects that backup', (t) => {
  const all = [1_000_900, 2_000_900].map((timeMs, i) => BackupSnapshot.create({ id: `a${i}`, timeMs }))
  t.is(chooseSnapshot(all, { atMs: 0 }, 'db').id, 'a1')
  t.is(chooseSnapshot(all, { atMs: 2_000_000 }, 'db').id, 'a1')
  t.is(chooseSnapshot(all, { atMs: 1_999_999 }, 'db').id, 'a0')
  t.is(chooseSnapshot(all, { atMs: 0, id: 'A0' }, 'db').id, 'a0')
  t.throws(() => chooseSnapshot(all, { atMs: 5 }, 'db'), { message: /the oldest is of 1970-01-01T00:16:40Z/ })
  t.throws(() => chooseSnapshot(all, { atMs: 0, id: 'a' }, 'db'), { code: 'ambiguousBackup' })
})

test('in --mount, a label with commas is quoted as for docker', (t) => {
  t.like(parseMount('source=db,target=/d,"volume-label=shoal.backup.keep=daily=7,weekly=4"'), {
    VolumeOptions: { Labels: { 'shoal.backup.keep': 'daily=7,weekly=4' } },
  })
})

test('a backup command without a restore command gets a warning', (t) => {
  const warnings = (volumeLabels: Record<string, string>): string => {
    const container = ContainerSpec.create({ mounts: [Mount.create({ source: 'db', volumeLabels })] })
    return restoreCommandWarnings(ServiceSpec.create({ task: TaskSpec.create({ container }) })).join()
  }
  t.regex(warnings({ 'shoal.backup.command': 'dump' }), /^volume db has no label shoal.backup.restore-command/)
  t.is(warnings({ 'shoal.backup.command': 'dump', 'shoal.backup.restore-command': 'load' }), '')
  t.is(warnings({ 'shoal.backup': '@daily' }), '')
})
