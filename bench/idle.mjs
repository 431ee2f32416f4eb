// npm run bench -- idle [SECONDS]: what three managers cost while nothing happens, ours and dockerd at the same time. Each cluster runs
// 30 services on an overlay network. Ours is measured again with a gateway for one of them and a standby of a volume, which dockerd lacks.
import {
  call,
  clock,
  cpuSeconds,
  docker,
  header,
  image,
  memory,
  row,
  running,
  swarm,
  until,
  withEngines,
  withPackagedDaemon,
} from './lib.mjs'

const seconds = Number(process.argv[2] ?? 60)
if (!(seconds > 0)) throw new Error(`${process.argv[2]} is not a number of seconds`)
const SERVICES = 30
/** Long enough for tasks to become stable, and for the garbage of the start to be collected. */
const SETTLE_MS = 40_000

async function createService({ host, image }, name, ...flags) {
  docker(host, 'service', 'create', '-d', '--name', name, '--network', 'apps', ...flags, image, 'sleep', '1d')
}

async function addGatewayAndStandby(engine) {
  const { host } = engine
  await call(host.socket, 'POST', '/shoal/gateway/enable', { body: {}, timeoutMs: 120_000 })
  const volume = 'source=data,target=/data,volume-label=shoal.size=256M,volume-label=shoal.standby=10s'
  docker(host, 'service', 'update', '-d', '--mount-add', volume, 's0')
  docker(host, 'service', 'update', '-d', '--label-add', 'shoal.domain=app.internal:80', 's1')
  await until('the standby has a snapshot', 120, async () => {
    const { Volumes } = await call(host.socket, 'GET', '/shoal/volumes')
    return Volumes.some((v) => typeof v.Standby?.AgeSeconds === 'number')
  })
}

/** The engine's hosts, the leader first. */
async function managersOf({ host, lab }) {
  const leader = (await call(host.socket, 'GET', '/nodes')).find((n) => n.ManagerStatus.Leader)
  const isLeader = (h) => Number(leader.ManagerStatus.Addr.startsWith(`${h.address}:`))
  return lab.plan.hosts.toSorted((a, b) => isLeader(b) - isLeader(a))
}

async function measure(title, engines) {
  await clock.sleep(SETTLE_MS)
  const hosts = await Promise.all(engines.map(managersOf))
  const before = hosts.map((all) => all.map(cpuSeconds))
  await clock.sleep(seconds * 1000)
  const percent = hosts.map((all, e) => all.map((h, i) => (100 * (cpuSeconds(h) - before[e][i])) / seconds))
  const megabytes = hosts.map((all) => all.map((h) => [...memory(h).values()].reduce((sum, [, mb]) => sum + mb, 0)))
  const results = (values, pick) => Object.fromEntries(engines.map(({ name }, e) => [name, [pick(values[e])]]))
  const leader = (values) => values[0]
  const follower = (values) => (values[1] + values[2]) / 2
  console.log(title)
  row('  CPU of the leader', results(percent, leader), '% of a core')
  row('  CPU of a follower', results(percent, follower), '% of a core')
  row('  memory (PSS) of the leader', results(megabytes, leader), 'MB')
  row('  memory (PSS) of a follower', results(megabytes, follower), 'MB')
}

header(`three idle managers with ${SERVICES} services, for ${seconds} s`)
await withPackagedDaemon((shoald) =>
  withEngines(
    { managers: 3, workers: 0 },
    async (engines) => {
      for (const e of engines) {
        e.host = e.lab.plan.hosts[0]
        e.image = await image(e.lab, e.host)
        await swarm(e.lab)
        docker(e.host, 'network', 'create', '-d', 'overlay', 'apps')
        for (let i = 0; i < SERVICES; i++) await createService(e, `s${i}`)
        for (let i = 0; i < SERVICES; i++) await running(e.host, `s${i}`, 1, 180)
      }
      await measure('services only', engines)
      await addGatewayAndStandby(engines[0])
      await measure('ours with a gateway and a standby', engines)
    },
    { lab: 'bidle', net: '10.82', shoald },
  ),
)
