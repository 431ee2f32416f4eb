// Beside another engine, such as dockerd: names, subnets and ports that both could want. In real namespaces.
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { foreignBridges } from '../../src/overlay/bridge-conflicts.js'
import { inodesOf } from '../../src/overlay/firewall/port-owner.js'
import { DEFAULT_ADDRESS_POOLS } from '../../src/overlay/index.js'
import { overlaps, parseCidr } from '../../src/overlay/ip.js'
import type { LinkState } from '../../src/overlay/native.js'
import { type Host, Lab, labFor, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial

const sh = (netns: string, command: string): string =>
  execFileSync('nsenter', [`--net=${netns}`, 'sh', '-c', command], { encoding: 'utf8' })

/** What dockerd makes of its default network. */
const DOCKER0 = (subnet = '172.17.0.1/16') =>
  `ip link add docker0 type bridge; ip addr add ${subnet} dev docker0; ip link set docker0 up`

/** A record as a version that used Docker's names has left it. */
const FORMER = (name: string, device: string, subnet: string, more: object = {}) => ({
  id: name.padEnd(64, '0').replace(/[^0-9a-f]/g, '0'),
  name,
  driver: 'bridge',
  scope: 'local',
  createdMs: 1,
  ingress: false,
  driverState: {},
  internal: false,
  attachable: false,
  ipv6: false,
  ipam: {
    driver: 'default',
    options: {},
    pools: [{ subnet, gateway: subnet.replace(/0\.0\/16$/, '0.1'), ...more }],
  },
  options: {
    'com.docker.network.bridge.name': device,
    ...(name === 'bridge' ? { 'com.docker.network.bridge.default_bridge': 'true' } : {}),
  },
  labels: {},
  configOnly: false,
  configFrom: null,
})

function leaveRecords(h: Host, records: readonly { readonly id: string }[]): void {
  const dir = join(h.runDir, '..', 'root', 'local')
  mkdirSync(dir, { recursive: true })
  for (const r of records) writeFileSync(join(dir, `${r.id}.json`), JSON.stringify(r))
}

const placeOf = async (h: Host, name: string): Promise<[string | undefined, string]> => {
  const n = await h.service.findNetwork(name)
  return [n.options['com.docker.network.bridge.name'], n.ipam.pools[0]!.subnet]
}

test('no default subnet is one that dockerd would take', (t) => {
  for (const { base } of DEFAULT_ADDRESS_POOLS)
    for (const docker of ['192.168.0.0/16', ...Array.from({ length: 15 }, (_, i) => `172.${17 + i}.0.0/16`)])
      t.false(overlaps(parseCidr(base)!, parseCidr(docker)!), `${base} and ${docker}`)
})

test('a bridge with a way out of the host is no network of a neighbour, nor is one that a macvlan network of ours stands on', (t) => {
  const link = (name: string, kind: string, master = '', alias = ''): LinkState =>
    ({ name, kind, master, alias }) as LinkState
  const links = [
    link('eth0', '', 'lan'),
    link('lan', 'bridge'),
    link('docker0', 'bridge'),
    link('veth1', 'veth', 'docker0'),
    link('virbr0', 'bridge'),
    link('shoal0', 'bridge'),
    link('dm-1', 'bridge', '', 'shoal:1:parent'),
    // Its network is being removed.
    link('br-1', 'bridge', '', 'shoal:1:br:1'),
    link('br-2', 'bridge', '', 'shoal:2:br:1'),
  ]
  t.deepEqual(foreignBridges(links, new Set(['shoal0']), 'shoal:1:'), ['br-2', 'docker0', 'virbr0'])
})

test('who holds a port is read from the kernel, and a connection from it elsewhere is not taken for it', (t) => {
  const list = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 4711 1 0 100 0 0 10 0
   1: 0100007F:1F90 0100007F:9999 01 00000000:00000000 00:00000000 00000000     0        0 4712 1 0 20 4 30 10 -1
   2: 00000000:1F91 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 4713 1 0 100 0 0 10 0`
  t.deepEqual(inodesOf(list, 8080), ['4711'])
})

run('a published port that another program has is refused with its name', async (t) => {
  const lab = await Lab.open(1)
  t.teardown(() => lab.close())
  const h = lab.hosts[0]!
  await h.start()
  const server = await lab.serve(h.netns, 'other', 8080)
  const c = await h.container('c', (await h.service.findNetwork('bridge')).id)
  const port = { containerPort: 80, protocol: 'tcp' as const, hostIp: '', hostPort: 8080 }
  await t.throwsAsync(h.service.publish(c.id, [port]), {
    message: new RegExp(`in use on this host by \\S+ \\(process ${server.child.pid}\\), choose another`),
  })
})

run('a network does not get a subnet that a neighbour has', async (t) => {
  const lab = await Lab.open(1)
  t.teardown(() => lab.close())
  const h = lab.hosts[0]!
  sh(h.netns, DOCKER0('10.112.0.1/16'))
  await h.start()
  t.deepEqual(await placeOf(h, 'bridge'), ['shoal0', '10.113.0.0/22'])
  const ipam = { driver: 'default', options: {}, pools: [{ subnet: '10.112.7.0/24' }] }
  const refusal = await t.throwsAsync(h.network('mine', { ipam }))
  t.like(refusal, { kind: 'forbidden', code: 'subnetOverlap' })
  t.regex(refusal!.message, /10\.112\.7\.0\/24 of network mine is in use by bridge docker0/)
})

/** The machine that tests may have dockerd. */
const WITHOUT_DOCKER = { dockerProgram: 'no-dockerd' }

run("networks from before keep Docker's names and subnets, until a neighbour has them", async (t) => {
  const lab = await labFor(t, 1)
  const h = lab.hosts[0]!
  leaveRecords(h, [
    FORMER('bridge', 'docker0', '172.17.0.0/16'),
    FORMER('docker_gwbridge', 'docker_gwbridge', '172.18.0.0/16', { isAutomatic: true }),
    FORMER('auto', 'br-auto', '172.19.0.0/16', { isAutomatic: true }),
    FORMER('chosen', 'br-chosen', '172.20.0.0/16'),
  ])
  await h.start(WITHOUT_DOCKER)
  const before = {
    bridge: ['docker0', '172.17.0.0/16'],
    docker_gwbridge: ['docker_gwbridge', '172.18.0.0/16'],
    auto: ['br-auto', '172.19.0.0/16'],
    chosen: ['br-chosen', '172.20.0.0/16'],
  }
  const places = async () =>
    Object.fromEntries(await Promise.all(Object.keys(before).map(async (n) => [n, await placeOf(h, n)])))
  t.deepEqual(await places(), before)
  await h.kill()
  await h.start(WITHOUT_DOCKER)
  t.deepEqual(await places(), before)

  // The machine starts anew, and dockerd is there first.
  await h.kill()
  for (const [device] of Object.values(before)) sh(h.netns, `ip link del ${device}`)
  sh(h.netns, DOCKER0())
  sh(h.netns, 'ip link add docker_gwbridge type bridge; ip addr add 172.18.0.1/16 dev docker_gwbridge')
  sh(h.netns, 'ip link add br-x type bridge; ip addr add 172.19.0.1/16 dev br-x; ip addr add 172.20.0.1/16 dev br-x')
  await h.start(WITHOUT_DOCKER)
  t.deepEqual(await places(), {
    bridge: ['shoal0', '10.112.0.0/22'],
    docker_gwbridge: ['shoal_gwbridge', '10.112.8.0/22'],
    auto: ['br-auto', '10.112.4.0/22'],
    // Somebody relies on its addresses: the conflict is only logged.
    chosen: ['br-chosen', '172.20.0.0/16'],
  })
  t.regex(sh(h.netns, 'ip addr show docker0'), /172\.17\.0\.1\/16/, 'what is dockerd’s stays as it is')
})

run('a bridge with containers of dockerd is left to it at the next start', async (t) => {
  const lab = await Lab.open(1)
  t.teardown(() => lab.close())
  const h = lab.hosts[0]!
  leaveRecords(h, [FORMER('bridge', 'docker0', '172.17.0.0/16')])
  await h.start(WITHOUT_DOCKER)
  // dockerd takes a docker0 that it finds for its own.
  sh(h.netns, 'ip link add theirs type veth peer name inner; ip link set theirs master docker0')
  await h.kill()
  await h.start(WITHOUT_DOCKER)
  t.deepEqual(await placeOf(h, 'bridge'), ['shoal0', '10.112.0.0/22'])
  t.regex(sh(h.netns, 'ip link show theirs'), /master docker0/)
})
