// npm run soak -- backup-damage [directory|s3] [WORD...]: damages a target in each way, and checks what is reported,
// kept and repaired. With words, only the scenarios whose names begin with one. RESTIC=PROGRAM tries another version of
// restic. S3 is `rclone serve s3` on the lab's switch, which has no route out; RCLONE=PROGRAM, or it comes from conda-forge.
import assert from 'node:assert/strict'
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join, resolve } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { netnsPath } from '../../src/lab/kernel.js'
import { useFastKey } from '../support/fast-restic-key.js'
import { DAMAGE, repositoryFileList } from '../support/repository-damage.js'
import { requireProgram } from '../support/skip.js'
import { backupProblems, shoal, succeeds } from './backup-kit.js'
import { call, lab, swarm, until, webImage } from './support.js'

const KINDS = ['directory', 's3']
const kinds = KINDS.filter((kind) => process.argv.includes(kind))
const words = process.argv.slice(2).filter((word) => !KINDS.includes(word))
const [ACCESS_KEY, SECRET_KEY] = ['only-for-the-lab', 'secret-only-for-the-lab']
/** How long rclone may miss a change of its files. With 0, it keeps a CPU busy. */
const S3_CACHE_MS = 300

const dir = mkdtempSync('/var/tmp/backup-damage-')
mkdirSync(join(dir, 'bin'))
symlinkSync(process.env.RESTIC ?? requireProgram('restic'), join(dir, 'bin/restic'))
process.env.PATH = `${dir}/bin:${process.env.PATH}`

const l = await lab(process.env.LAB_NAME ?? 'sdam', process.env.LAB_SUBNET ?? '10.93.83', 1, 0)
const m1 = l.host('m1')
const s3Address = `${l.plan.subnet}.254:9000`
let server: ChildProcess | undefined
/** The directory with the files of the present target. */
let root = ''
let key = ''

const cacheExpiry = (): Promise<void> => setTimeout(server ? S3_CACHE_MS : 0)
const run = (command: string): Promise<string> => cacheExpiry().then(() => succeeds(m1, command.split(' ')))
const damageProblems = async (): Promise<string> =>
  (await backupProblems(m1)).filter((problem) => problem.startsWith('backup_damaged')).join('\n')

const speedUp = (repository: string): Promise<void> =>
  useFastKey(join(root, repository), createHash('sha256').update(`${repository}:${key}`).digest('hex'))

async function fails(command: string, message: RegExp): Promise<void> {
  await cacheExpiry()
  const { status, stdout, stderr } = await shoal(m1, command.split(' '))
  assert.equal(status, 1, `${command}: ${stdout}${stderr}`)
  assert.match(stderr, message)
}

async function startS3(): Promise<void> {
  const prefix = resolve('build/rclone')
  const rclone = process.env.RCLONE ?? join(prefix, 'bin/rclone')
  if (!existsSync(rclone))
    execFileSync('micromamba', ['create', '-q', '-y', '-p', prefix, '-c', 'conda-forge', 'rclone'])
  const flags = [`--addr=${s3Address}`, `--auth-key=${ACCESS_KEY},${SECRET_KEY}`, `--dir-cache-time=${S3_CACHE_MS}ms`]
  server = spawn(
    'nsenter',
    [`--net=${netnsPath(l.plan.switchNetns)}`, rclone, 'serve', 's3', ...flags, join(dir, 's3')],
    {
      env: { PATH: process.env.PATH, HOME: dir },
    },
  )
  let log = ''
  server.stderr!.on('data', (chunk) => {
    log += chunk
  })
  await until('the S3 server listens', 60, async () => log.includes(s3Address))
}

async function stopS3(): Promise<void> {
  if (server?.kill('SIGKILL')) await once(server, 'exit')
}

/** A volume that keeps two backups, and has two: of the file a, and of a, b and c. */
class TestVolume {
  path = ''
  #before: string[] = []

  constructor(readonly name: string) {}

  async create(): Promise<this> {
    const Labels = {
      'shoal.backup.mode': 'live',
      'shoal.backup.keep': 'last=2,manual=2',
      'shoal.backup.max-shrink': '100%',
    }
    const body = { Name: this.name, Labels }
    this.path = (await call<{ Mountpoint: string }>(m1.socket, 'POST', '/volumes/create', { body })).Mountpoint
    await until('the volume is listed', 60, async () => (await run('volume ls --cluster')).includes(this.name))
    await this.backUp('a')
    await speedUp(`volumes/${this.name}`)
    this.#before = repositoryFileList(join(root, 'volumes', this.name))
    await this.backUp('b', 'c')
    return this
  }

  backUp(...newFiles: string[]): Promise<string> {
    for (const file of newFiles) writeFileSync(join(this.path, file), randomBytes(300_000))
    return run(`backup run ${this.name}`)
  }

  /** Those that the second backup has added, the largest first. */
  files(type: string): string[] {
    return repositoryFileList(join(root, 'volumes', this.name, type)).filter((file) => !this.#before.includes(file))
  }

  /** Returns the statuses of the backups, after checking that those without a mark can be read, and the damaged cannot. */
  async statuses(): Promise<string> {
    const rows = (await run(`backup ls --format {{.ID}},{{.Status}} ${this.name}`))
      .split('\n')
      .map((row) => row.split(','))
    for (const [id, status] of rows) {
      if (status === 'ok') await run(`backup verify --snapshot ${id} ${this.name}`)
      if (status === 'damaged') await fails(`backup verify --snapshot ${id} ${this.name}`, /damaged or missing/)
    }
    return rows.map(([, status]) => status).join(' ')
  }
}

/** The volume still has the data, so the next backup repairs everything. */
const repairedByBackup = (damage: (volume: TestVolume) => void) => async (name: string) => {
  const volume = await new TestVolume(name).create()
  damage(volume)
  assert.match(await volume.backUp('d'), /has been repaired/)
  assert.equal(await volume.statuses(), 'ok ok ok')
}

const foundBy = (command: string, damage: (file: string) => void) => async (name: string) => {
  const volume = await new TestVolume(name).create()
  damage(volume.files('data')[0]!)
  await fails(command.replace('VOLUME', name), /damaged or missing|incomplete/)
  assert.match(await until('the damage is a problem', 30, damageProblems), /others may be affected/)
  assert.equal(await run(`backup ls --format {{.Status}} ${name}`), 'unchecked\ndamaged')
  assert.match(await run(`backup repair ${name}`), /Repaired on main/)
  assert.equal(await volume.statuses(), 'ok ok ok')
  await run(`backup cp ${name}:b ${dir}/b`)
  assert.deepEqual(readFileSync(join(dir, 'b')), readFileSync(join(volume.path, 'b')))
}

const SCENARIOS: Record<string, (name: string) => Promise<void>> = {
  'data-lost': repairedByBackup((v) => DAMAGE.lose(v.files('data')[0]!)),
  'data-truncated': repairedByBackup((v) => DAMAGE.truncate(v.files('data')[0]!)),
  'data-corrupted': repairedByBackup((v) => DAMAGE.corrupt(v.files('data')[0]!)),
  'index-lost': repairedByBackup((v) => DAMAGE.lose(v.files('index')[0]!)),
  'index-corrupted': repairedByBackup((v) => DAMAGE.corrupt(v.files('index')[0]!)),
  'found-by-restore': foundBy('volume restore --force VOLUME', DAMAGE.lose),
  'found-by-verify': foundBy('backup verify VOLUME', DAMAGE.corrupt),
  'found-by-cp': foundBy(`backup cp VOLUME:. ${dir}/copy`, DAMAGE.empty),

  async 'tree-corrupted'(name) {
    const volume = await new TestVolume(name).create()
    DAMAGE.corrupt(volume.files('data').at(-1)!)
    assert.match(await volume.backUp('d'), /old snapshots were not removed: the repository is damaged/)
    assert.equal(await volume.statuses(), 'ok damaged ok')
    assert.match(await damageProblems(), /backup \w+ cannot be restored$/)
    await fails(`backup repair --no-backup ${name}`, /--remove-damaged/)
    assert.match(await run(`backup repair --no-backup --remove-damaged ${name}`), /removed damaged backups: \w+\n/)
    assert.equal(await volume.statuses(), 'ok ok')
  },

  async 'snapshot-corrupted'(name) {
    const volume = await new TestVolume(name).create()
    DAMAGE.corrupt(volume.files('snapshots')[0]!)
    assert.match(await volume.backUp('d'), /the repository is damaged/)
    assert.match(await run(`backup repair --no-backup --remove-damaged ${name}`), /removed damaged backups/)
    assert.equal(await volume.statuses(), 'ok ok')
  },

  async 'state-and-images'(name) {
    await run(`service create --detach --name ${name} --replicas 0 ${await webImage(l, m1)}`)
    await run('backup target update --all-images main')
    await run('backup run')
    await speedUp('images')
    for (const repository of ['swarm', 'images']) DAMAGE.corrupt(repositoryFileList(join(root, repository, 'data'))[0]!)
    await fails('backup verify', /damaged or missing/)
    assert.notEqual(await damageProblems(), '')
    assert.match(await run('backup repair --state --remove-damaged'), /images: found damage/)
    assert.match(await run('backup verify'), /Verified backup .* with 1 image/)
    await run(`service rm ${name}`)
  },

  async unreachable(name) {
    await new TestVolume(name).create()
    if (server) await stopS3()
    else renameSync(root, `${root}.away`)
    try {
      await fails(`backup run ${name}`, /cannot reach|no answer|is not the backup target/)
      await fails(`backup repair ${name}`, /cannot reach|no answer|is not the backup target/)
    } finally {
      if (server) await startS3()
    }
  },
}

try {
  await swarm(l)
  const credentials = `AWS_ACCESS_KEY_ID=${ACCESS_KEY}\nAWS_SECRET_ACCESS_KEY=${SECRET_KEY}\n`
  await succeeds(m1, ['secret', 'create', 's3', '-'], credentials)
  for (const kind of kinds.length > 0 ? kinds : KINDS) {
    mkdirSync(join(dir, kind, 'backups'), { recursive: true })
    if (kind === 's3') await startS3()
    for (const [title, scenario] of Object.entries(SCENARIOS)) {
      if (words.length > 0 && !words.some((word) => title.startsWith(word))) continue
      const name = `${kind}-${title}`
      root = join(dir, kind, 'backups', title)
      key = await run(
        `backup target add main ${server ? `--credentials s3 s3:http://${s3Address}/backups/${title}` : root}`,
      )
      await speedUp('swarm')
      try {
        await scenario(name)
        assert.equal(await damageProblems(), '')
        console.log(`ok ${name}`)
      } catch (e) {
        process.exitCode = 1
        console.log(`FAILED ${name}: ${(e as Error).stack}\n${await run(`backup runs ${name}`)}`)
      }
      await run(`volume rm --force ${name}`)
      await run('backup target rm main')
    }
  }
} finally {
  await stopS3()
  await l.down()
  rmSync(dir, { recursive: true })
}
