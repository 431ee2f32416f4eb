// npm run soak -- barriers [--rounds 30] [--control 2] [--name NAME] [--subnet A.B.C] [ROUND...]: the home of a volume loses its
// power in odd rounds, and is cut off in even ones, while six clients write through three gateways. Fails if an acknowledged
// write is lost, or if the control rounds without barriers lose none. With --cost SECONDS [--rate 20], it instead measures the
// time of a write and the disks' writes, with and without barriers. Needs haproxy, btrfs-progs and busybox-static.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { loadavg } from 'node:os'
import { basename } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import type { ClusterVolumeJson } from '../../src/common/api/cluster-volume.js'
import { mountTable } from '../../src/common/mount-table.js'
import { netnsPath } from '../../src/lab/kernel.js'
import { requireBtrfs } from '../support/btrfs.js'
import { DEFAULT_TIMEOUTS } from '../support/timeouts.js'
import { succeeds } from './backup-kit.js'
import type { Write } from './barrier-client.js'
import { call, clock, lab as createLab, type LabHost, nodes, SHOALD, swarm, until, webImage } from './support.js'

const option = (value: string) => ({ type: 'string', default: value }) as const
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    ...{ rounds: option('30'), control: option('2'), cost: option('0'), rate: option('20') },
    ...{ name: option('barriers'), subnet: option('10.104.40') },
  },
})
for (const value of [values.rounds, values.control, values.cost, values.rate, ...positionals])
  assert.match(value, /^\d+$/, `${value}: give a number`)
requireBtrfs()

const DOMAIN = 'rows.internal'
const CLIENT = fileURLToPath(new URL('barrier-client.js', import.meta.url))
const DISK_BYTES = 3 * 2 ** 30
const WAIT_S = 300
/** Between the writes of one client in a round, in ms. */
const INTERVAL_MS = 400
const SCRIPT = `#!/bin/sh
echo $QUERY_STRING >>/data/rows && printf 'Content-Length: 2\\r\\n\\r\\nok'`

const lab = await createLab(values.name, values.subnet, 3, 0, [], SHOALD, DISK_BYTES)
const { hosts } = lab.plan
/** A host without a fault. */
let manager = hosts[0]!
const shoal = (...args: string[]): Promise<string> => succeeds(manager, args)
const volume = (): Promise<ClusterVolumeJson> => call(manager.socket, 'GET', '/shoal/volumes/data')
const load = (): string => `load ${loadavg()[0]!.toFixed(0)}`

function mount(hasBarriers: boolean): string {
  const labels = ['size=512M', 'standby=10s', 'failover.max-loss=2m', 'failover.after=20s']
  const options = [...labels, `failover.lossless=${hasBarriers}`].map((label) => `volume-label=shoal.${label}`)
  return `src=data,dst=/data,${options.join()}`
}

async function deploy(): Promise<void> {
  await swarm(lab, DEFAULT_TIMEOUTS)
  const start = 'mkdir -p /app/cgi-bin; echo "$SCRIPT" >/app/cgi-bin/write; chmod +x /app/cgi-bin/write'
  await shoal('gateway', 'enable')
  await shoal(
    ...['service', 'create', '--detach', '--name', 'rows', '--init', '--mount', mount(true)],
    ...['--label', `shoal.domain=${DOMAIN}:80`, '--label', 'shoal.domain.tls=none', '--env', `SCRIPT=${SCRIPT}`],
    ...['--entrypoint', 'sh', await webImage(lab, manager), '-c', `${start}; exec httpd -f -h /app`],
  )
}

/** Sets the label, and waits until the volume is protected accordingly. */
async function prepare(hasBarriers: boolean): Promise<ClusterVolumeJson> {
  await until('all nodes are ready', WAIT_S, async () =>
    (await nodes(manager)).every((n) => n.Status.State === 'ready' && n.ManagerStatus?.Reachability === 'reachable'),
  )
  await shoal('volume', 'prune', '--retired', '--force')
  await shoal('service', 'update', '--detach', '--mount-add', mount(hasBarriers), 'rows')
  return until('the volume is protected', WAIT_S, async () => {
    const found = await volume()
    if (found.Protection?.Condition === 'protected' && found.Standby?.Lossless === (hasBarriers || undefined))
      return found
    throw new Error(JSON.stringify([found.Protection, found.Standby]))
  })
}

/** Starts two clients on each host, which write through its gateway. Each side of a partition then has some. */
function startClients(prefix: string, intervalMs: number) {
  const writes: Write[] = []
  const children = hosts.map(({ name, netns, address }) => {
    const args = [CLIENT, `http://${address}/cgi-bin/write?${prefix}-${name}`, DOMAIN, String(intervalMs)]
    const child = spawn('nsenter', [`--net=${netnsPath(netns)}`, process.execPath, ...args])
    createInterface({ input: child.stdout }).on('line', (line) => writes.push(JSON.parse(line)))
    child.stdin.on('error', () => {})
    return { child, closed: once(child, 'close') }
  })
  const stop = async (): Promise<void> => {
    for (const { child } of children) child.stdin.end()
    await Promise.all(children.map(({ closed }) => closed))
  }
  return { writes, stop }
}

/** Returns how many acknowledged writes the failover has lost. */
async function runRound(name: string, number: number, hasBarriers: boolean): Promise<number> {
  const before = await prepare(hasBarriers)
  const home = lab.host(before.Home!.Hostname)
  const others = hosts.filter((host) => host.name !== home.name)
  manager = others[0]!
  const { writes, stop } = startClients(`${name}${number}`, INTERVAL_MS)
  const isPowerFailure = number % 2 === 1
  await until('writes succeed', WAIT_S, async () => writes.filter(({ status }) => status === 200).length >= 30)
  await clock.sleep((number * 617) % 3000)
  const forecast = (await volume()).Standby?.LosslessError
  if (isPowerFailure) await lab.kill(home)
  else await Promise.all(others.map((other) => lab.partition(home, other)))
  const { LastFailover } = await until('the volume has failed over', WAIT_S, async () => {
    const found = await volume()
    return found.Home?.Hostname !== home.name && found
  })
  await stop()
  const newHome = lab.host(LastFailover!.To)
  const rows = await until('the task runs', WAIT_S, async () => {
    const id = (await succeeds(newHome, ['ps', '--quiet', '--filter', 'name=rows.1'])).trim()
    return id !== '' && succeeds(newHome, ['exec', id, 'cat', '/data/rows'])
  })
  const stored = new Set(rows.split('\n'))
  const acknowledged = writes.filter(({ status }) => status === 200)
  const lost = acknowledged.filter(({ row }) => !stored.has(row)).length
  const verdict = `${LastFailover!.Lossless ? '' : 'not '}called lossless${forecast ? ` (before: ${forecast})` : ''}`
  const fault = isPowerFailure ? 'power failure' : 'partition'
  console.log(`${name} ${number}, ${fault}: ${lost} of ${acknowledged.length} writes lost, ${verdict}; ${load()}`)
  assert.ok(lost === 0 || !LastFailover!.Lossless, 'a failover that is called lossless has lost writes')
  await (isPowerFailure ? lab.start(home) : lab.heal())
  return lost
}

/** The bytes that have been written to the loop devices of a host's copies. */
const writtenBytes = ({ dataRoot }: LabHost): number =>
  mountTable()
    .filter(({ type, target }) => type === 'btrfs' && target.startsWith(`${dataRoot}/`) && target.endsWith('/fs'))
    .map(({ source }) => readFileSync(`/sys/block/${basename(source)}/stat`, 'utf8').trim())
    .reduce((sum, stat) => sum + 512 * Number(stat.split(/\s+/)[6]), 0)

async function measure(hasBarriers: boolean, seconds: number): Promise<void> {
  const { Home, Standby } = await prepare(hasBarriers)
  const pair = [Home!, Standby!].map(({ Hostname }) => lab.host(Hostname))
  const before = pair.map(writtenBytes)
  const { writes, stop } = startClients(`cost${hasBarriers}`, (2 * hosts.length * 1000) / Number(values.rate))
  let [samples, losslessSamples] = [0, 0]
  for (const endMs = clock.monotonic() + seconds * 1000; clock.monotonic() < endMs; samples++) {
    await clock.sleep(5000)
    if ((await volume()).Standby?.Lossless) losslessSamples++
  }
  const [home, standby] = pair.map((host, i) => ((writtenBytes(host) - before[i]!) / 1e6 / seconds).toFixed(2))
  await stop()
  const times = writes.map(({ ms }) => ms).sort((a, b) => a - b)
  const [median, p99, max] = [0.5, 0.99, 1].map((share) => times[Math.ceil(share * times.length) - 1])
  const failed = writes.filter(({ status }) => status !== 200).length
  console.log(
    `${hasBarriers ? 'with' : 'without'} barriers: ${writes.length} writes, ${failed} failed; median ${median} ms, p99 ${p99} ms, longest ${max} ms;`,
    `home ${home} MB/s, standby ${standby} MB/s; lossless in ${losslessSamples} of ${samples} samples; ${load()}`,
  )
}

async function runRounds(): Promise<void> {
  const upTo = (count: string): number[] => Array.from({ length: Number(count) }, (_, i) => i + 1)
  const numbers = positionals.length > 0 ? positionals.map(Number) : upTo(values.rounds)
  let [lostInControl, lost] = [0, 0]
  for (const number of upTo(values.control)) lostInControl += await runRound('control', number, false)
  for (const number of numbers) lost += await runRound('round', number, true)
  assert.equal(lost, 0, 'acknowledged writes are lost')
  assert.ok(values.control === '0' || lostInControl > 0, 'the control rounds have lost nothing')
}

async function main(): Promise<void> {
  await deploy()
  if (values.cost === '0') await runRounds()
  else for (const hasBarriers of [true, false]) await measure(hasBarriers, Number(values.cost))
}

try {
  await Promise.race([main(), once(process, 'SIGINT').then(() => assert.fail('interrupted'))])
} catch (error) {
  process.exitCode = 1
  console.log(error)
  for (const { name, log } of hosts) console.log(name, readFileSync(log, 'utf8').split('\n').slice(-20).join('\n'))
} finally {
  await lab.down()
}
process.exit()
