// npm run soak -- hold [deploys] [moves] [reboot]: a project with one web replica, PostgreSQL and a standby gets 20 numbered
// POSTs a second through the gateways. Fails unless each is answered with 200 and stored once. Needs Debian's postgresql.
import assert from 'node:assert/strict'
import { type ChildProcessWithoutNullStreams, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import type { ClusterVolumeJson } from '../../src/common/api/cluster-volume.js'
import { netnsPath } from '../../src/lab/kernel.js'
import { requireProgram } from '../support/skip.js'
import { MockSystemd } from './address-job/mock-systemd.js'
import { ComposeFolder } from './compose-kit.js'
import { postgresBin, postgresFiles, withLibraries } from './operations/image.js'
import { call, clock, lab, SHOALD, swarm, until, webImage } from './support.js'

const SUBNET = '10.112.0'
/** Where the client takes the gateways' addresses. */
const CLIENT = { address: `${SUBNET}.254`, port: '8080' }
const NAME = 'shop.test'
const TTL_S = 5
const GROUP = 'shop_data.group'

interface Post {
  readonly number: number
  readonly status: number
  readonly ms: number
  readonly line: string
}

requireProgram('haproxy')
const scenarios = process.argv.length > 2 ? process.argv.slice(2) : ['deploys', 'moves', 'reboot']
const systemd = new MockSystemd(SHOALD)
const hosts = await lab('hold', SUBNET, 3, 0, [], systemd.engine)
const admin = hosts.host('m1')
const folder = new ComposeFolder(admin, { DOCKER_CONFIG: '/nonexistent', COMPOSE_PROJECT_NAME: 'shop' })
const image = `${hosts.plan.registry}/shop:1`
const posts: Post[] = []
let client: ChildProcessWithoutNullStreams | undefined

async function buildImage(base: string): Promise<void> {
  const context = join(hosts.plan.dir, 'context')
  cpSync('test/integration/hold/image', context, { recursive: true })
  cpSync('test/integration/operations/image/database', join(context, 'database'))
  const files = new Set([...postgresFiles(), ...withLibraries([process.execPath])].map((path) => path.slice(1)))
  execFileSync('tar', ['--create', '--dereference', '--file', join(context, 'programs.tar'), '-C', '/', ...files])
  const args = [`BASE_IMAGE=${base}`, `PROGRAM_DIRS=${postgresBin()}:${dirname(process.execPath)}`]
  await folder.shoal('build', '--quiet', '--tag', image, ...args.map((arg) => `--build-arg=${arg}`), context)
  await folder.shoal('image', 'distribute', image)
}

function deploy(versions: { readonly web: number; readonly db: number }): Promise<string> {
  const db = {
    image,
    command: ['database'],
    environment: { VERSION: versions.db },
    volumes: ['db:/data'],
    stop_signal: 'SIGINT',
    healthcheck: {
      test: ['CMD', 'psql', '-h', '127.0.0.1', '-c', 'select 1'],
      interval: '2s',
      start_period: '1m',
      start_interval: '1s',
    },
  }
  const web = {
    image,
    command: ['node', '/bin/server.cjs'],
    environment: { VERSION: versions.web },
    depends_on: { db: { condition: 'service_healthy' } },
    deploy: { labels: { 'shoal.domain.tls': 'none' } },
  }
  folder.write('compose.yaml', JSON.stringify({ services: { db, web }, volumes: { db: {} } }))
  return folder.shoal('deploy')
}

const sql = (command: string): Promise<string> =>
  folder.shoal('exec', 'shop_db.1', 'psql', '-h', '127.0.0.1', '--no-align', '--tuples-only', '-c', command)

/** Resolves with the standby's host name. */
const untilStandbyReady = (): Promise<string> =>
  until('the standby is ready', 300, async () => {
    const { Standby } = await call<ClusterVolumeJson>(admin.socket, 'GET', `/shoal/volumes/${GROUP}`)
    return Standby?.State === 'ready' && Standby.Hostname
  })

async function startLoad(base: string): Promise<ChildProcessWithoutNullStreams> {
  const program = fileURLToPath(new URL('hold/client.js', import.meta.url))
  const args = [process.execPath, program, CLIENT.address, CLIENT.port, NAME, `${TTL_S}`]
  const child = spawn('nsenter', [`--net=${netnsPath(hosts.plan.switchNetns)}`, ...args])
  client = child
  createInterface(child.stdout).on('line', (line) => {
    const [number, status, ms] = line.split(' ', 3).map(Number) as [number, number, number]
    posts.push({ number, status, ms, line })
  })
  const publish = `wget -q -O /dev/null http://${CLIENT.address}:${CLIENT.port}/$(echo $SHOAL_GATEWAY_IPV4 | tr ' ' ,)`
  const job = ['--name', 'dns', '--mode', 'replicated-job', '--label', `shoal.address-job.ttl=${TTL_S}s`]
  await folder.shoal('service', 'create', '--detach', ...job, base, 'sh', '-c', publish)
  await until('the client has answers', 120, async () => posts.length > 20)
  return child
}

/** Runs a step, and prints what the client has seen of it. */
async function step(title: string, run: () => Promise<unknown>): Promise<void> {
  const first = posts.length
  await run()
  await until('no request waits', 120, async () => posts.slice(-40).every(({ ms }) => ms < 2000))
  await clock.sleep(2000)
  const own = posts.slice(first)
  const failed = own.filter(({ status }) => status !== 200)
  const longestS = Math.max(...own.map(({ ms }) => ms)) / 1000
  console.log(`${title}: ${own.length} requests, ${failed.length} failed, longest wait ${longestS.toFixed(1)} s`)
  for (const { line } of failed.slice(0, 3)) console.log(`  ${line}`)
}

const SCENARIOS: Readonly<Record<string, () => Promise<void>>> = {
  async deploys() {
    const versions = { web: 0, db: 0 }
    for (let i = 0; i < 10; i++) {
      const changed = ([['web'], ['db'], ['db', 'web']] as const)[i % 3]!
      for (const service of changed) versions[service]++
      await step(`deploy of ${changed.join(' and ')}`, () => deploy(versions))
    }
  },
  async moves() {
    for (let i = 0; i < 5; i++) {
      const target = await untilStandbyReady()
      await step(`move to ${target}`, async () => {
        await folder.shoal('volume', 'move', GROUP, target)
        await folder.shoal('stack', 'wait', 'shop')
      })
    }
  },
  async reboot() {
    await untilStandbyReady()
    await step('rolling reboot', async () => {
      await folder.shoal('swarm', 'reboot', '--detach')
      let reboots = 0
      await until('all hosts have rebooted', 900, async () => {
        reboots += await systemd.rebootHosts(hosts)
        return reboots === 3
      })
      await untilStandbyReady()
    })
  },
}

try {
  for (const name of scenarios) assert.ok(name in SCENARIOS, `no scenario ${name}: ${Object.keys(SCENARIOS)}`)
  await swarm(hosts)
  for (const { name, address } of hosts.plan.hosts)
    await folder.shoal('node', 'update', '--label-add', `shoal.public-address=${address}`, name)
  await folder.shoal('gateway', 'enable')
  const base = await webImage(hosts, admin)
  await buildImage(base)
  folder.write('compose.yaml', JSON.stringify({ services: { web: { image } } }))
  console.log(
    await folder.shoal('protect', '--domain', `web=${NAME}:3000`, '--hold', '30s', '--standby', '--size', '512M'),
  )
  await deploy({ web: 0, db: 0 })
  await sql('create table posts (number int)')
  await untilStandbyReady()
  const load = await startLoad(base)
  for (const name of scenarios) await SCENARIOS[name]!()
  load.stdin.end()
  await once(load, 'close')

  console.log(`${posts.length} requests, longest wait ${Math.max(...posts.map(({ ms }) => ms)) / 1000} s`)
  assert.deepEqual(posts.flatMap(({ status, line }) => (status === 200 ? [] : line)).slice(0, 20), [])
  const stored = (await sql('select number from posts order by number')).split('\n').map(Number)
  assert.deepEqual(
    stored,
    posts.map(({ number }) => number).sort((a, b) => a - b),
  )
  console.log('ok: each request was answered with 200, and is stored once')
} finally {
  client?.kill('SIGKILL')
  await hosts.down()
  folder.remove()
  systemd.remove()
}
