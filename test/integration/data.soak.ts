// npm run soak -- data: PostgreSQL under pgbench is moved to another node, backed up to a directory and to S3, and
// restored into a new cluster from each. Fails if a transaction is missing or the balances disagree. S3 is SeaweedFS inside
// the lab: the program that WEED names, or conda-forge's.
import assert from 'node:assert/strict'
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  createReadStream,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join, resolve } from 'node:path'
import { netnsPath } from '../../src/lab/kernel.js'
import { shoal as backupCommand, daemonLogs, fails, savedKey, succeeds } from './backup-kit.js'
import { fetchPackages } from './shop/shop.js'
import { call, clock, type LabHost, lab, swarm, until } from './support.js'

const S3_PORT = 8333
const APT_PORT = 8000
const ACCESS_KEY = 'only-for-the-lab'
const SECRET_KEY = 'secret-only-for-the-lab'
const CREDENTIALS = `AWS_ACCESS_KEY_ID=${ACCESS_KEY}\nAWS_SECRET_ACCESS_KEY=${SECRET_KEY}\n`
/** pgbench changes all four by the same amount in each transaction. */
const BALANCES = `select (select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers),
  (select sum(bbalance) from pgbench_branches), (select sum(delta) from pgbench_history)`

function findWeed(): string {
  const prefix = resolve('build/seaweedfs')
  const path = process.env.WEED ?? join(prefix, 'bin/weed')
  if (!existsSync(path))
    execFileSync('micromamba', ['create', '-q', '-y', '-p', prefix, '-c', 'conda-forge', 'seaweedfs'], {
      stdio: 'inherit',
    })
  return path
}

const [packages, weed] = [fetchPackages(), findWeed()]
const dir = mkdtempSync('/var/tmp/data-soak-')
const l = await lab('data', '10.93.22', 3, 1)
const [m1, m2, m3, w1] = l.plan.hosts as readonly [LabHost, LabHost, LabHost, LabHost]
const server = `${l.plan.subnet}.254`
const image = `${l.plan.registry}/db`
const locations = { disk: join(dir, 'target'), s3: `s3:http://${server}:${S3_PORT}/backups/shop` }
const servers: ChildProcess[] = []

/** Starts a server on the lab's switch, which has no route out. */
function serve(name: string, command: readonly string[]): void {
  const log = openSync(join(dir, `${name}.log`), 'w')
  const options = { cwd: dir, env: { PATH: process.env.PATH, HOME: dir } }
  servers.push(
    spawn('nsenter', [`--net=${netnsPath(l.plan.switchNetns)}`, ...command], {
      ...options,
      stdio: ['ignore', log, log],
    }),
  )
}

function startS3(): void {
  const identity = {
    name: 'lab',
    credentials: [{ accessKey: ACCESS_KEY, secretKey: SECRET_KEY }],
    actions: ['Admin', 'Read', 'Write', 'List'],
  }
  writeFileSync(join(dir, 's3.json'), JSON.stringify({ identities: [identity] }))
  mkdirSync(join(dir, 'weed'))
  serve('weed', [
    ...[
      weed,
      'server',
      `-dir=${dir}/weed`,
      `-ip=${server}`,
      '-master.telemetry=false',
      '-master.volumeSizeLimitMB=256',
      '-volume.max=30',
    ],
    ...[
      '-s3',
      `-s3.port=${S3_PORT}`,
      '-s3.port.iceberg=0',
      `-s3.config=${dir}/s3.json`,
      `-s3.localSocket=${dir}/s3.sock`,
      `-filer.localSocket=${dir}/filer.sock`,
    ],
  ])
}

/** The image of examples/shop's database. */
async function buildImage(): Promise<void> {
  serve('apt', ['busybox', 'httpd', '-f', '-p', `${server}:${APT_PORT}`, '-h', join(packages, 'apt')])
  const changes = encodeURIComponent('ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin')
  await call(m1.socket, 'POST', `/images/create?fromSrc=-&repo=${l.plan.registry}/root&changes=${changes}`, {
    stream: createReadStream(join(packages, 'base.tar')),
  })
  const debian = `FROM ${l.plan.registry}/root\nRUN echo 'deb [trusted=yes] http://${server}:${APT_PORT} ./' >/etc/apt/sources.list`
  await succeeds(m1, ['build', '-q', '-t', `${l.plan.registry}/debian`, '-'], debian)
  await succeeds(m1, [
    'build',
    '-q',
    '-t',
    image,
    '--target',
    'db',
    '--build-arg',
    `BASE_IMAGE=${l.plan.registry}/debian`,
    'examples/shop',
  ])
  await succeeds(m1, ['push', '-q', image])
}

async function deploy(): Promise<void> {
  const db = {
    image,
    networks: ['back'],
    secrets: ['db_password'],
    volumes: ['db:/var/lib/postgresql/data'],
    stop_grace_period: '60s',
  }
  const stack = {
    services: { db: { ...db, deploy: { placement: { constraints: ['node.labels.db!=no'] } } } },
    networks: { back: { attachable: true } },
    volumes: { db: { labels: { 'shoal.backup': '@yearly', 'shoal.backup.keep': 'daily=7' } } },
    secrets: { db_password: { external: true } },
  }
  writeFileSync(join(dir, 'stack.yaml'), JSON.stringify(stack))
  await succeeds(m1, ['secret', 'create', 'db_password', '-'], 'password')
  await succeeds(m1, ['node', 'update', '--label-add', 'db=no', 'w1'])
  await succeeds(m1, ['stack', 'deploy', '--detach', '--compose-file', join(dir, 'stack.yaml'), 'shop'])
  await sql(m1, 'select 1')
  await succeeds(m1, ['node', 'update', '--label-rm', 'db', 'w1'])
  await succeeds(m1, ['exec', 'shop_db.1', 'pgbench', '--initialize', '--quiet', '--scale', '2'])
}

const sql = (host: LabHost, query: string): Promise<string> =>
  until('the database answers', 240, () => succeeds(host, ['exec', 'shop_db.1', 'psql', '-Atc', query]))
const transactions = async (host: LabHost): Promise<number> =>
  Number(await sql(host, 'select count(*) from pgbench_history'))

/** pgbench over the overlay network. It ends when it loses its connections, so it is started again. */
async function startLoad(): Promise<void> {
  const loop =
    'until [ -e /tmp/stop ]; do pgbench --no-vacuum --client 2 --rate 50 --time 3 2>/dev/null || sleep 0.2; done'
  const env = ['--env', 'PGHOST=db', '--env', 'PGPASSWORD=password', '--env', 'PGCONNECT_TIMEOUT=2']
  await succeeds(m1, [
    'run',
    '--detach',
    '--name',
    'load',
    '--no-healthcheck',
    '--network',
    'shop_back',
    ...env,
    image,
    'sh',
    '-c',
    loop,
  ])
}

/** Returns how many transactions the database has acknowledged. */
async function stopLoad(): Promise<number> {
  await succeeds(m1, ['exec', 'load', 'touch', '/tmp/stop'])
  await succeeds(m1, ['wait', 'load'])
  const log = await succeeds(m1, ['logs', 'load'])
  return [...log.matchAll(/actually processed: (\d+)/g)].reduce((sum, [, count]) => sum + Number(count), 0)
}

async function untilLoaded(): Promise<number> {
  const before = await transactions(m1)
  return until('pgbench writes', 120, async () => (await transactions(m1)) > before + 100 && transactions(m1))
}

async function assertRows(host: LabHost, min: number, max: number): Promise<void> {
  const count = await transactions(host)
  assert.ok(count >= min && count <= max, `${count} transactions, expected ${min} to ${max}`)
  assert.equal(await sql(host, 'select count(*) from pgbench_accounts'), '200000')
  const balances = await sql(host, BALANCES)
  assert.equal(new Set(balances.split('|')).size, 1, balances)
  console.log(`    ${count} transactions (at least ${min} expected), 200000 accounts, equal balances`)
}

async function step(name: string, work: () => Promise<string | undefined>): Promise<void> {
  console.log(name)
  const beganMs = clock.monotonic()
  const lines = ((await work()) ?? '').split('\n').filter((line) => /Saved|[Rr]estored/.test(line))
  for (const line of [...lines, `${((clock.monotonic() - beganMs) / 1000).toFixed(1)} s`]) console.log(`    ${line}`)
}

try {
  startS3()
  await step('build the image', () => buildImage().then(() => ''))
  await swarm({ plan: { hosts: [m1, w1] } })
  await step('deploy', () => deploy().then(() => ''))
  await succeeds(m1, ['secret', 'create', 's3', '-'], CREDENTIALS)
  await succeeds(m1, ['secret', 'create', 'wrong', '-'], CREDENTIALS.replace(SECRET_KEY, 'a-wrong-secret-key'))
  const addS3 = (secret: string): string[] => ['backup', 'target', 'add', '--credentials', secret, 's3', locations.s3]
  const keys = { disk: savedKey(await backupCommand(m1, ['backup', 'target', 'add', 'disk', locations.disk])), s3: '' }
  console.log(`    ${await fails(m1, addS3('wrong'), /access to .* is denied/)}`)
  keys.s3 = savedKey(await backupCommand(m1, addS3('s3')))
  await fails(m1, ['secret', 'rm', 's3'], /in use by the backup target s3/)
  await startLoad()

  await untilLoaded()
  await step('move under load', () => succeeds(m1, ['volume', 'move', 'shop_db', 'w1']))
  assert.equal(
    await succeeds(m1, ['service', 'ps', '--filter', 'desired-state=running', '--format', '{{.Node}}', 'shop_db']),
    'w1',
  )
  const beforeBackup = await untilLoaded()
  await step('back up to S3 under load', () => succeeds(m1, ['backup', 'run', '--target', 's3']))
  const afterBackup = await transactions(m1)
  await untilLoaded()
  await step('back up to a directory under load', () => succeeds(m1, ['backup', 'run', '--target', 'disk']))
  const acknowledged = await stopLoad()
  const total = await transactions(m1)
  await assertRows(m1, acknowledged, total)
  await step('back up to the directory again', () => succeeds(m1, ['backup', 'run', '--target', 'disk']))

  await l.kill(m1)
  await l.kill(w1)
  writeFileSync(join(dir, 'credentials'), CREDENTIALS)
  const rebuild = (host: LabHost): string[] => [
    'backup',
    'rebuild',
    '--advertise-addr',
    host.address,
    '--key-file',
    '-',
  ]
  await step('rebuild from S3', () =>
    succeeds(m2, [...rebuild(m2), '--credentials-file', join(dir, 'credentials'), locations.s3], keys.s3),
  )
  await assertRows(m2, beforeBackup, afterBackup)
  await l.kill(m2)
  await step('rebuild from the directory', () => succeeds(m3, [...rebuild(m3), locations.disk], keys.disk))
  await assertRows(m3, total, total)
  for (const secret of [SECRET_KEY, ...Object.values(keys)]) assert.ok(!daemonLogs(l).includes(secret))
} catch (e) {
  console.log(
    daemonLogs(l)
      .split('\n')
      .filter((line) => /^==|error|warn/i.test(line))
      .slice(-40)
      .join('\n'),
  )
  console.log(readFileSync(join(dir, 'weed.log'), 'utf8').slice(-1500))
  throw e
} finally {
  await Promise.all(servers.map((s) => s.kill('SIGKILL') && once(s, 'exit')))
  await l.down()
  rmSync(dir, { recursive: true })
}
