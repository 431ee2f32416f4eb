// npm run soak -- barriers [--failures 10] [--partitions 0] [--control 0] [--name NAME] [--subnet A.B.C]: the home of a volume
// loses its power, or is cut off, while clients write to PostgreSQL and Redis through three gateways, and push to Git. Fails
// if fewer than four in five failovers are called lossless, if one of those has lost an acknowledged write, or if the control
// rounds without barriers lose none. With --cost SECONDS [--rate 20], it instead measures the time of a write and the disks'
// writes, with and without barriers. Needs haproxy, btrfs-progs, busybox-static, postgresql, redis-server and git.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { loadavg } from 'node:os'
import { basename, join } from 'node:path'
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
import { GitClient } from './barriers/git-client.js'
import { hostPrograms, pushImage } from './barriers/image.js'
import { call, clock, lab as createLab, type LabHost, nodes, SHOALD, swarm, until } from './support.js'

const option = (value: string) => ({ type: 'string', default: value }) as const
const { values } = parseArgs({
  options: {
    ...{ failures: option('10'), partitions: option('0'), control: option('0') },
    ...{ cost: option('0'), rate: option('20') },
    ...{ name: option('barriers'), subnet: option('10.104.40') },
  },
})
for (const value of [values.failures, values.partitions, values.control, values.cost, values.rate])
  assert.match(value, /^\d+$/, `${value}: give a number`)
requireBtrfs()
const programs = hostPrograms()

const DOMAIN = 'rows.internal'
const CLIENT = fileURLToPath(new URL('barrier-client.js', import.meta.url))
const DISK_BYTES = 3 * 2 ** 30
const WAIT_S = 300
/** Between the writes of one client in a round, in ms. */
const INTERVAL_MS = 1000
/** The share of the failovers that have to be called lossless. */
const LOSSLESS_SHARE = 0.8
/** The commands that list what each store has. */
const LISTINGS = {
  PostgreSQL: ['psql', '--no-align', '--tuples-only', '--command', 'select name from rows'],
  Redis: ['redis-cli', '-e', 'lrange', 'rows', '0', '-1'],
  Git: ['git', '-C', '/data/repository', 'for-each-ref', '--format=%(refname:short)'],
}

const lab = await createLab(values.name, values.subnet, 3, 0, [], SHOALD, DISK_BYTES)
const { hosts } = lab.plan
const git = new GitClient(join(lab.plan.dir, 'client.git'), DOMAIN)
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
  const [image] = await Promise.all([pushImage(lab, programs), swarm(lab, DEFAULT_TIMEOUTS)])
  await shoal('gateway', 'enable')
  await shoal(
    ...['service', 'create', '--name', 'rows', '--init', '--mount', mount(true)],
    ...['--label', `shoal.domain=${DOMAIN}:8000`, '--label', 'shoal.domain.tls=none', image],
  )
}

/** Sets the label, and waits until the volume is protected accordingly. */
async function prepare(hasBarriers: boolean): Promise<ClusterVolumeJson> {
  await until('all nodes are ready', WAIT_S, async () =>
    (await nodes(manager)).every((n) => n.Status.State === 'ready' && n.ManagerStatus?.Reachability === 'reachable'),
  )
  await shoal('volume', 'prune', '--retired', '--force')
  if ((await volume()).Labels['shoal.failover.lossless'] !== String(hasBarriers))
    await shoal('service', 'update', '--detach', '--mount-add', mount(hasBarriers), 'rows')
  return until('the volume is protected', WAIT_S, async () => {
    const found = await volume()
    if (found.Protection?.Condition === 'protected' && found.Standby?.Lossless === (hasBarriers || undefined))
      return found
    throw new Error(JSON.stringify([found.Protection, found.Standby]))
  })
}

/** Starts two clients on each host, which write through its gateway. Each side of a partition then has some. */
function startClients(script: 'write' | 'append', prefix: string, intervalMs: number) {
  const writes: Write[] = []
  const children = hosts.map(({ name, netns, address }) => {
    const args = [CLIENT, `http://${address}/cgi-bin/${script}?${prefix}-${name}`, DOMAIN, String(intervalMs)]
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

/** Returns the acknowledged rows and branches that each store lacks on the new home. */
function findLost(home: LabHost, rows: string[], branches: string[]): Promise<(readonly [string, number, number])[]> {
  return until('the stores answer', WAIT_S, async () => {
    const id = (await succeeds(home, ['ps', '--quiet', '--filter', 'name=rows.1'])).trim()
    if (id === '') return null
    const lostIn = async ([store, command]: [string, string[]]) => {
      const stored = new Set((await succeeds(home, ['exec', id, ...command])).split('\n'))
      const acknowledged = store === 'Git' ? branches : rows
      return [store, acknowledged.filter((name) => !stored.has(name)).length, acknowledged.length] as const
    }
    return Promise.all(Object.entries(LISTINGS).map(lostIn))
  })
}

/**
 * In even rounds, the fault comes under steady writes, with a push in progress. In odd ones it follows a push at once,
 * and the other clients have stopped, since the snapshots for their writes would hide its loss.
 */
async function runRound(fault: 'power failure' | 'partition' | 'control', number: number) {
  const before = await prepare(fault !== 'control')
  const home = lab.host(before.Home!.Hostname)
  const others = hosts.filter((host) => host.name !== home.name)
  manager = others[0]!
  const prefix = `${fault.replace(' ', '-')}${number}`
  const { writes, stop } = startClients('write', prefix, INTERVAL_MS)
  const branches: string[] = []
  let pushes = 0
  const push = async (): Promise<boolean> => {
    const branch = `${prefix}-${++pushes}`
    const isPushed = await git.push(others[pushes % others.length]!, branch)
    if (isPushed) branches.push(branch)
    return isPushed
  }
  await until('a push succeeds', WAIT_S, push)
  await until('writes succeed', WAIT_S, async () => writes.filter(({ status }) => status === 200).length >= 15)
  const forecast = (await volume()).Standby?.LosslessError
  if (number % 2 === 1) await stop()
  const lastPush = push()
  await (number % 2 === 1 ? lastPush : clock.sleep(1000 + ((number * 617) % 2000)))
  await (fault === 'partition' ? Promise.all(others.map((other) => lab.partition(home, other))) : lab.kill(home))
  const { LastFailover } = await until('the volume has failed over', WAIT_S, async () => {
    const found = await volume()
    return found.Home?.Hostname !== home.name && found
  })
  await Promise.all([stop(), lastPush, fault === 'partition' ? null : lab.start(home)])
  const rows = writes.flatMap(({ status, row }) => (status === 200 ? row : []))
  const counts = await findLost(lab.host(LastFailover!.To), rows, branches)
  if (fault === 'partition') await lab.heal()
  const isLossless = LastFailover!.Lossless === true
  const verdict = `${isLossless ? '' : 'not '}called lossless${forecast ? ` (before: ${forecast})` : ''}`
  const lostText = counts.map(([store, lost, all]) => `${lost} of ${all} in ${store}`).join(', ')
  console.log(`${fault} ${number}: lost ${lostText}; ${verdict}; ${load()}, at ${process.uptime().toFixed(0)} s`)
  return { isLossless, hasLost: counts.some(([, lost]) => lost > 0) }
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
  const { writes, stop } = startClients('append', `cost${hasBarriers}`, (2 * hosts.length * 1000) / Number(values.rate))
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
  const failures: string[] = []
  const counts = { 'power failure': values.failures, partition: values.partitions, control: values.control }
  for (const [fault, count] of Object.entries(counts) as [keyof typeof counts, string][]) {
    const rounds = []
    for (let number = 1; number <= Number(count); number++) rounds.push(await runRound(fault, number))
    if (rounds.length === 0) continue
    const lossless = rounds.filter(({ isLossless }) => isLossless)
    const untrue = lossless.filter(({ hasLost }) => hasLost).length
    console.log(`${fault}: ${lossless.length} of ${count} called lossless, of which ${untrue} lost a write`)
    if (untrue > 0) failures.push(`${fault}: a failover that is called lossless has lost writes`)
    if (fault === 'control' && !rounds.some(({ hasLost }) => hasLost))
      failures.push('the control rounds have lost nothing')
    if (fault !== 'control' && lossless.length < LOSSLESS_SHARE * rounds.length)
      failures.push(`${fault}: too few failovers are called lossless`)
  }
  assert.ok(failures.length === 0, failures.join('; '))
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
