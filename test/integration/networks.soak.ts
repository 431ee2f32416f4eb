// npm run soak -- networks [OPERATIONS] [SEED] [host|swarm|wide|away]...: containers, networks and services made, connected, moved and removed at
// random while daemons are killed and hosts boot; every 250 operations records, addresses and kernels must agree. Then 200 tasks on five hosts, and a
// minute without any daemon.
import { deepEqual } from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { loadNetNative } from '../../src/overlay/native.js'
import { soakSeed } from '../support/seed.js'
import { churnNetworks } from './networks.js'
import { agreement, differencesOn } from './networks-check.js'
import { call, clock, type Lab, type LabHost, lab, ok, running, swarm, tasks, webImage } from './support.js'

const numbers = process.argv
  .slice(2)
  .filter((w) => /^\d+$/.test(w))
  .map(Number)
const words = process.argv.slice(2).filter((w) => !/^\d+$/.test(w))
const [operations = 10_000, seed = soakSeed()] = numbers
const TASKS = 200
const LARGE_MS = 600_000
/** How long no daemon runs. */
const AWAY_MS = 60_000

async function prepared(l: Lab): Promise<string> {
  const [first, ...others] = l.plan.hosts
  const image = await webImage(l, first!)
  for (const h of others) await ok(h, 'pull', image)
  if (others.length > 0) await swarm(l)
  return image
}

/** The comparison can fail: it tells of three things that are changed behind the daemon's back. */
async function planted(l: Lab, image: string): Promise<void> {
  const native = loadNetNative()
  const h = l.plan.hosts[0]!
  const host = `/run/netns/${h.netns}`
  await ok(h, 'run', '-d', '--name', 'box', '-p', '8099:80', image)
  const pid = await ok(h, 'inspect', '-f', '{{.State.Pid}}', 'box')
  await l.killDaemon(h) // it would put the element back
  await native.netLink(host, [{ op: 'linkAdd', name: 'planted', kind: 'bridge', up: true }])
  await native.netLink(`/proc/${pid}/ns/net`, [{ op: 'addrAdd', dev: 'eth0', address: '10.9.9.9', prefix: 32 }])
  await native.netNft(host, 'delete element inet shoal pub-any { tcp . 8099 }')
  const found = await differencesOn(l, h)
  await native.netLink(host, [{ op: 'linkDel', name: 'planted' }])
  await l.startDaemon(h)
  await ok(h, 'rm', '-f', 'box')
  deepEqual(found.map((d) => d.replace(/: \d+\.\d+\.\d+\.\d+ \. 80/, ': ADDRESS . 80')).sort(), [
    'box: left over: address eth0 10.9.9.9/32',
    'host: left over: link planted -',
    'host: missing: inet shoal: pub-any { tcp . 8099 : ADDRESS . 80 }',
  ])
}

async function churn(l: Lab, share: number): Promise<void> {
  const image = await prepared(l)
  const isSwarm = l.plan.hosts.length > 1
  if (!isSwarm) await planted(l, image)
  const o = { operations: Math.ceil(operations * share), seed, every: 250, isSwarm, image, log: console.log }
  const tally = await churnNetworks(l, o)
  console.log(`${isSwarm ? 'a swarm of three' : 'one host'}: ${JSON.stringify(tally)}`)
}

/** One network with many tasks: each is reached from every host, and all have the name. */
async function wide(l: Lab): Promise<void> {
  const image = await prepared(l)
  const first = l.plan.hosts[0]!
  await ok(first, 'network', 'create', '-d', 'overlay', '--subnet', '10.181.0.0/24', 'wide')
  const options = ['-d', '--no-resolve-image', '--network', 'wide', '--replicas', `${TASKS}`, '-p', '8081:80']
  await ok(first, 'service', 'create', '--name', 'wide', ...options, image)
  await running(first, 'wide', TASKS, LARGE_MS / 1000)
  await agreement(l, `${TASKS} tasks on ${l.plan.hosts.length} hosts`)
  const all = (await tasks(first, 'wide')) as unknown as { NetworksAttachments: { Addresses: string[] }[] }[]
  const addresses = all
    .flatMap((t) => t.NetworksAttachments.flatMap((a) => a.Addresses))
    .map((a) => a.split('/')[0]!)
    .filter((a) => a.startsWith('10.181.'))
  for (const h of l.plan.hosts) {
    const [own] = await call<{ Id: string }[]>(h.socket, 'GET', '/containers/json?limit=1')
    const fetch = `for a in ${addresses.join(' ')}; do timeout 20 wget -q -O- http://$a/cgi-bin/who; done | sort -u | wc -l`
    const reached = Number(await ok(h as LabHost, 'exec', own!.Id, 'sh', '-c', fetch))
    console.log(`${h.name} reaches ${reached} tasks`)
    if (reached !== TASKS) throw new Error(`${h.name} reaches ${reached} of ${TASKS} tasks`)
  }
  await ok(first, 'service', 'rm', 'wide')
  await agreement(l, 'all are gone', LARGE_MS / 1000)
}

/** Asks for pages until the file `over` is there, or for as long as it is let. */
const asking = (over: string, fetch: string, ...urls: string[]): string =>
  `while [ ! -e ${over} ]; do for u in ${urls.join(' ')}; do ${fetch} $u && echo answered || echo "lost $u"; done; sleep 0.2; done`

/** All daemons are killed for a minute: containers find the service by its name and virtual address, and clients by every host's port. */
async function away(l: Lab): Promise<void> {
  const image = await prepared(l)
  const { hosts } = l.plan
  const first = hosts[0]!
  await ok(first, 'network', 'create', '-d', 'overlay', '--attachable', 'away')
  const options = ['-d', '--no-resolve-image', '--network', 'away', '--replicas', '3', '-p', '8081:80']
  await ok(first, 'service', 'create', '--name', 'web', ...options, image)
  await running(first, 'web', 3, 120)
  await agreement(l, 'all daemons run')
  const inside = asking('/over', 'timeout 5 wget -q -O /dev/null', 'http://web/', 'http://tasks.web/')
  for (const h of hosts) await ok(h, 'run', '-d', '--name', 'client', '--network', 'away', image, 'sh', '-c', inside)
  const over = join(l.plan.dir, 'over')
  const published = hosts.map((h) => `http://${h.address}:8081/`)
  const outside = l.inNetns(l.plan.switchNetns, [
    ...['sh', '-c', asking(over, 'curl -s -m 5 -o /dev/null', ...published)],
  ])
  for (const h of hosts) await l.killDaemon(h)
  await clock.sleep(AWAY_MS)
  writeFileSync(over, '')
  const said: Record<string, string> = { 'published ports': await outside }
  for (const h of hosts) await l.startDaemon(h)
  for (const h of hosts) said[`names on ${h.name}`] = await ok(h, 'logs', 'client')
  for (const [what, text] of Object.entries(said)) {
    const lines = text.trim().split('\n')
    const lost = lines.filter((line) => line !== 'answered')
    console.log(`${what}, ${AWAY_MS / 1000} s without a daemon: ${lines.length} requests, ${lost.length} lost`)
    if (lost.length > 0 || lines.length < AWAY_MS / 1000) throw new Error(`${what}: ${lost.slice(0, 20).join('\n')}`)
  }
}

const PARTS: Readonly<Record<string, () => Promise<void>>> = {
  host: () => within(1, (l) => churn(l, 0.5)),
  swarm: () => within(3, (l) => churn(l, 0.5)),
  wide: () => within(5, wide),
  away: () => within(3, away),
}

async function within(hosts: number, work: (l: Lab) => Promise<void>): Promise<void> {
  const l = await lab('snet', '10.92.73', 1, hosts - 1)
  try {
    await work(l)
  } finally {
    await l.down()
  }
}

const unknown = words.find((w) => !PARTS[w])
if (unknown) {
  console.error(`no part "${unknown}": ${Object.keys(PARTS).join(', ')}`)
  process.exit(1)
}
console.log(`seed ${seed}`)
for (const [name, part] of Object.entries(PARTS)) if (words.length === 0 || words.includes(name)) await part()
