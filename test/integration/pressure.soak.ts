// npm run soak -- pressure [tasks] [transfers]: starves the hosts of three managers, and expects no election and no failover.
//   tasks       a memory leak and a fork loop on the leader, which is also a volume's home. One alert must name the service
//   transfers   an image is copied to all nodes and a volume is backed up, on hosts with a twentieth of a CPU for the first 80 s
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { limitBackgroundCpu } from '../../src/daemon/cgroup-reservation.js'
import { applyLimits } from '../../src/lab/host-cgroup.js'
import { trackingHierarchy } from '../../src/lab/kernel.js'
import { planLab } from '../../src/lab/plan.js'
import { formSwarm } from '../../src/lab/swarm.js'
import { daemonLogs, shoal, succeeds } from './backup-kit.js'
import { startWebhook } from './monitoring.js'
import { clock, Lab, nodes, SHOALD, until, webImage } from './support.js'
import { Cluster } from './volume-failover/cluster.js'

const HOST = { cpus: 0.5, memoryBytes: 768 * 2 ** 20 }
const HOST_PIDS = 600
const STARVED_CPUS = 0.05
const STARVED_MS = 80_000
const GREEDY_MS = 80_000
const IMAGE_BYTES = 64 * 2 ** 20

const log = (line: string): void => console.log(`${new Date().toISOString().slice(11, 19)} ${line}`)
const plan = planLab({ name: 'pressure', subnet: '10.105.0', managers: 3, workers: 0, engine: SHOALD, engineFlags: [] })
const hosts = plan.hosts.map((host) => ({ ...host, ...HOST }))
const shared = [{ target: '/mnt/backups' }]
const engine = { path: SHOALD, flags: [] }
const lab = await Lab.create({ plan: { ...plan, hosts, shared, isolated: true, swarm: true }, engine }, clock, log)
const leader = lab.host('m1')
const teardowns: (() => unknown)[] = []
const logLines = (pattern: RegExp): string[] =>
  daemonLogs(lab)
    .split('\n')
    .filter((line) => pattern.test(line))

async function deploy(cluster: Cluster): Promise<void> {
  writeFileSync(join(trackingHierarchy(), leader.cgroup, 'pids.max'), String(HOST_PIDS))
  // The daemon reads its host's limits when it starts.
  await lab.stopDaemon(leader)
  await lab.startDaemon(leader)
  await formSwarm(lab, lab.plan, log)
  const image = await webImage(lab, leader)
  const labels = ['size=512M', 'standby=10s', 'failover.max-loss=1m'].map((label) => `volume-label=shoal.${label}`)
  const mount = `--mount src=data,dst=/data,${labels[0]}`
  await cluster.shoal(`service create -q --name db --constraint node.hostname==m1 --stop-signal KILL ${mount} ${image}`)
  await cluster.shoal(
    `service update -d --constraint-rm node.hostname==m1 --mount-add src=data,dst=/data,${labels.join()} db`,
  )
  await cluster.untilHealthy()
  assert.match(await succeeds(leader, ['node', 'stats', '--no-stream']), /\dMiB \/ 768MiB/)
}

async function tasks(cluster: Cluster): Promise<void> {
  assert.equal((await nodes(leader)).find((node) => node.ManagerStatus?.Leader)?.Description.Hostname, leader.name)
  await cluster.shoal(`alert add soak --format slack --webhook ${cluster.webhook.url}/alerts`)
  const before = cluster.webhook.bodies('/alerts').length
  await succeeds(leader, [
    ...'service create -d --name greedy --replicas 2 --constraint node.hostname==m1 --stop-signal KILL'.split(' '),
    ...['--env', 'SLOT={{.Task.Slot}}', `${lab.plan.registry}/web:1`],
    ...['sh', '-c', readFileSync('test/integration/greedy-task.sh', 'utf8')],
  ])
  await clock.sleep(GREEDY_MS)
  log((await shoal(lab.host('m2'), ['status'])).stdout)
  const alerts = cluster.webhook.bodies('/alerts').slice(before)
  log(alerts.join('\n'))
  await cluster.shoal('service rm greedy', lab.host('m2'))
  assert.equal(alerts.length, 1, `${alerts.length} alerts`)
  assert.match(alerts[0]!, /greedy/)
}

async function transfers(cluster: Cluster): Promise<void> {
  const dir = join(lab.plan.dir, 'image')
  const image = `${lab.plan.registry}/large:1`
  mkdirSync(dir)
  writeFileSync(join(dir, 'random'), randomBytes(IMAGE_BYTES))
  execFileSync('tar', ['-cf', `${dir}.tar`, '-C', dir, '.'])
  await cluster.shoal(`import ${dir}.tar ${image}`, leader)
  await until('the volume has data', 60, () => cluster.inTask('head -c 32000000 /dev/urandom >/data/random; echo done'))
  await succeeds(leader, ['backup', 'target', 'add', 'local', shared[0]!.target])
  for (const host of hosts) {
    // A daemon sets this limit when it starts, which would take minutes on such a host.
    await limitBackgroundCpu(`${host.cgroup}/containers`, STARVED_CPUS)
    applyLimits({ ...host, cpus: STARVED_CPUS })
  }
  const starved = clock.sleep(STARVED_MS)
  // A command can lose its connection on such hosts. It has to succeed once they have CPU time again.
  const run = (line: string): Promise<unknown> =>
    cluster.shoal(line, leader).catch(async (e: Error) => {
      log(e.message)
      await starved
      await cluster.until('the command is repeated', () => cluster.shoal(line, leader).then(() => true))
    })
  const done = Promise.all([`image distribute ${image}`, 'backup run data'].map(run))
  try {
    await Promise.race([done, starved])
  } finally {
    for (const host of hosts) {
      applyLimits(host)
      await limitBackgroundCpu(`${host.cgroup}/containers`, HOST.cpus)
    }
  }
  await done
}

try {
  const cluster = new Cluster(lab, await startWebhook({ teardown: (step) => teardowns.push(step) }, lab), {}, log)
  await deploy(cluster)
  for (const scenario of [tasks, transfers]) {
    if (process.argv.length > 2 && !process.argv.includes(scenario.name)) continue
    const failures: string[] = []
    const before = logLines(/raft leadership won/).length
    await scenario(cluster).catch((e: Error) => failures.push(e.message))
    const elections = logLines(/raft leadership won/).length - before
    if (elections > 0) failures.push(`${elections} elections`)
    const { Home, LastFailover } = await cluster.untilVolume('the volume has a home', (volume) => volume.Home)
    if (LastFailover || Home!.Hostname !== leader.name) failures.push(`a failover to ${Home!.Hostname}`)
    log(failures.length > 0 ? `FAILED ${scenario.name}: ${failures.join('; ')}` : `ok ${scenario.name}`)
    if (failures.length > 0) process.exitCode = 1
  }
} finally {
  log(logLines(/^== |level=(warn|error)|raft (has no|leadership)/).join('\n'))
  for (const step of teardowns) await step()
  await lab.down()
}
process.exit()
