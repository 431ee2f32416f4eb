// The stacks of examples/address-job on a lab, with clients that try only one address: power failures, a drain and a
// rolling reboot. Knot DNS, the provider's mock and the clients run on the lab's switch.
// npm run soak -- address-job [power] [reboot] [drain]
import assert from 'node:assert/strict'
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { netnsPath } from '../../src/lab/kernel.js'
import { requireProgram } from '../support/skip.js'
import { DEFAULT_TIMEOUTS } from '../support/timeouts.js'
import { RESERVED_IP, TOKEN } from './address-job/mock-digitalocean.js'
import { MockSystemd } from './address-job/mock-systemd.js'
import { Example, fetchPackagesOf } from './examples/example.js'
import { writeKnotConfig } from './knot.js'
import { clock, type LabHost, lab, nodes, SHOALD, swarm, until, webImage } from './support.js'

const SUBNET = '10.93.184'
const OUTSIDE = `${SUBNET}.254`
const API_PORT = '8080'
const NAME = 'www.example.com'
/** Longer than the 15 s for which any gateway delays its reboot. */
const TTL_S = 25
const TARGET_S = TTL_S + 15
const KEY = { name: 'shoal', secret: btoa('the key of the soak') }

/** What the present scenario has to undo. */
const teardowns: (() => unknown)[] = []

const program = (name: string): string[] => [
  process.execPath,
  fileURLToPath(new URL(`address-job/${name}.js`, import.meta.url)),
]

/** A lab whose hosts are all gateways for one domain. */
class Site extends Example {
  /** The lines of clients.ts. */
  readonly requests: string[] = []
  readonly addresses = this.lab.plan.hosts.map((host) => host.address)
  readonly #programs: ChildProcessWithoutNullStreams[] = []

  static async up(workers: number, engine = SHOALD): Promise<Site> {
    for (const name of ['haproxy', 'knotd', 'kdig']) requireProgram(name)
    const packages = fetchPackagesOf('address-job')
    const site = new Site(await lab('iaddr', SUBNET, 3, workers, [], engine))
    teardowns.push(() => site.lab.down())
    teardowns.push(() => site.close())
    const { dir, hosts } = site.lab.plan
    site.onSwitch('knotd', '-c', writeKnotConfig({ dir: join(dir, 'knot'), address: OUTSIDE, ports: [53], key: KEY }))
    await swarm(site.lab, DEFAULT_TIMEOUTS)
    await site.prepareDebian(packages)
    for (const { name, address } of hosts)
      await site.ok(['node', 'update', '--label-add', `shoal.public-address=${address}`, name])
    await site.ok(['gateway', 'enable', '--constraint', 'node.platform.os==linux'])
    const web = ['--name', 'web', '--replicas', '3', '--domain', NAME, '--label', 'shoal.domain.tls=none']
    await site.ok(['service', 'create', ...web, await webImage(site.lab, site.admin)])
    await site.ok(['secret', 'create', 'tsig_key', '-'], { input: `hmac-sha256:${KEY.name}:${KEY.secret}\n` })
    await site.deploy('dns', { DNS_SERVER: OUTSIDE, DNS_ZONE: 'example.com', DNS_NAMES: NAME, TTL: `${TTL_S}s` })
    await site.untilPublished(hosts.length)
    return site
  }

  async deploy(example: string, variables: object): Promise<void> {
    const env = { BASE_IMAGE: `${this.lab.plan.registry}/debian`, ...variables }
    await this.ok(['stack', 'deploy', '--compose-file', `examples/address-job/${example}.yaml`, example], { env })
    await this.ok(['image', 'distribute', `address-${example}`])
  }

  onSwitch(...command: string[]): ChildProcessWithoutNullStreams {
    const child = spawn('nsenter', [`--net=${netnsPath(this.lab.plan.switchNetns)}`, ...command])
    this.#programs.push(child)
    return child
  }

  async startClients(): Promise<void> {
    const clients = this.onSwitch(...program('clients'), OUTSIDE, NAME, ...this.addresses)
    createInterface(clients.stdout).on('line', (line) => this.requests.push(line))
    await this.untilServed()
  }

  async untilServed(): Promise<void> {
    const sinceMs = Date.now()
    await until('a request succeeds', 60, async () => this.lastSentMs('ok') > sinceMs)
  }

  lastSentMs(result: 'ok' | 'failed'): number {
    return Math.max(
      0,
      ...this.requests.filter((line) => line.startsWith(result)).map((line) => Number(line.split(' ')[1])),
    )
  }

  async untilPublished(count: number): Promise<void> {
    await until(`DNS has ${count} addresses`, 120, async () => {
      const answer = await this.lab.inNetns(this.lab.plan.switchNetns, ['kdig', '+short', `@${OUTSIDE}`, NAME])
      return answer.trim().split('\n').length === count
    })
  }

  /** The host that has the reserved IP address. */
  async reservedHost(): Promise<LabHost> {
    const url = `http://${OUTSIDE}:${API_PORT}/v2/reserved_ips/${RESERVED_IP}`
    const curl = ['curl', '-fsS', '--noproxy', '*', '-H', `Authorization: Bearer ${TOKEN}`, url]
    const { reserved_ip } = JSON.parse(await this.lab.inNetns(this.lab.plan.switchNetns, curl))
    return this.lab.plan.hosts[reserved_ip.droplet.id - 1]!
  }

  override close(): void {
    for (const child of this.#programs) child.kill('SIGKILL')
    super.close()
  }
}

/** Runs a scenario, unless the arguments name only others. */
async function scenario(name: string, title: string, run: () => Promise<void>): Promise<void> {
  const names = process.argv.slice(2)
  if (names.length > 0 && !names.includes(name)) return
  try {
    await run()
    console.log(`ok: ${title}`)
  } finally {
    for (const teardown of teardowns.splice(0).reverse()) await teardown()
  }
}

await scenario(
  'power',
  'after a power failure of a worker or the leader, clients are served within the TTL plus 15 s',
  async () => {
    const site = await Site.up(1)
    site.onSwitch(...program('mock-digitalocean'), OUTSIDE, API_PORT, ...site.addresses)
    await site.ok(['secret', 'create', 'digitalocean_token', '-'], { input: TOKEN })
    await site.deploy('reserved-ip', { RESERVED_IP, DIGITALOCEAN_API_URL: `http://${OUTSIDE}:${API_PORT}` })
    assert.match((await site.shoal(['node', 'what-if', 'm1'])).stdout, /clients: follow to the other gateways/)
    await site.startClients()

    const powerOff = async (role: string, host: LabHost): Promise<void> => {
      const reserved = await site.reservedHost()
      const failedMs = Date.now()
      await site.lab.kill(host)
      await clock.sleep((TARGET_S + 10) * 1000)
      await site.untilServed()
      const seconds = (site.lastSentMs('failed') - failedMs) / 1000
      console.log(
        `${role}: the last request that failed was sent after ${seconds.toFixed(1)} s, with a TTL of ${TTL_S} s`,
      )
      console.log(`the reserved address was on ${reserved.name}, and is on ${(await site.reservedHost()).name}`)
      assert.ok(seconds > TTL_S && seconds <= TARGET_S)
      assert.notEqual((await site.reservedHost()).name, host.name)
    }
    await powerOff('worker', site.lab.host('w1'))
    assert.match(await site.ok(['gateway', 'ls']), /^w1 .* withdrawn$/m)
    assert.match(await site.ok(['timeline']), new RegExp(`withdrew ${site.lab.host('w1').address}`))
    const leader = (await nodes(site.admin)).find((node) => node.ManagerStatus?.Leader)!
    await powerOff('leader', site.lab.host(leader.Description.Hostname))
  },
)

await scenario('reboot', 'a rolling reboot loses no request', async () => {
  const systemd = new MockSystemd(SHOALD)
  teardowns.push(() => systemd.remove())
  const site = await Site.up(0, systemd.engine)
  await site.startClients()
  await site.ok(['swarm', 'reboot', '--detach'])
  let reboots = 0
  await until('all hosts have rebooted', 400, async () => {
    reboots += await systemd.rebootHosts(site.lab)
    return reboots === 3
  })
  await site.untilPublished(3)
  await site.untilServed()
  console.log(`${site.requests.length} requests`)
  assert.deepEqual(
    site.requests.filter((line) => !line.startsWith('ok')),
    [],
  )
})

await scenario('drain', 'a host can be switched off after a drain with --wait', async () => {
  const site = await Site.up(0)
  await site.startClients()
  assert.match(
    await site.ok(['node', 'update', '--availability', 'drain', '--order', 'start-first', '--wait', 'm2']),
    /the TTL.*address withdrawn/s,
  )
  await site.lab.kill(site.lab.host('m2'))
  await clock.sleep(8000)
  await site.untilServed()
  assert.deepEqual(
    site.requests.filter((line) => !line.startsWith('ok')),
    [],
  )
})
