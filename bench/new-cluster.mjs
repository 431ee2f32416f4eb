// npm run bench -- new-cluster [ROUNDS]: a cluster of 3 managers and 2 workers that has just been formed, ours and dockerd in turn:
// `swarm join`, the first scale from 0 to 30, and the idle leader's CPU. Each round has new hosts. It measures the program as
// packages have it, or the daemon that SHOALD names.
import {
  call,
  clock,
  cpuSeconds,
  docker,
  header,
  image,
  median,
  row,
  running,
  timed,
  until,
  withEngines,
  withPackagedDaemon,
} from './lib.mjs'

const rounds = Number(process.argv[2] ?? 2)
if (!Number.isInteger(rounds) || rounds < 1) throw new Error(`${process.argv[2]} is not a number of rounds`)
const TASKS = 30
/** The pause between the last task's start and the idle measurement, in ms. */
const SETTLE_MS = 15_000
const IDLE_MS = 30_000

/** Forms the cluster, and returns the time of each `docker swarm join` in ms. */
async function form({ plan: { hosts } }) {
  const [first, ...others] = hosts
  docker(first, 'swarm', 'init', '--advertise-addr', first.address)
  const joins = others.map((host) => {
    const token = docker(first, 'swarm', 'join-token', '-q', host.role)
    const ms = timed(host, 'swarm', 'join', '--advertise-addr', host.address, '--token', token, `${first.address}:2377`)
    return { role: host.role, ms }
  })
  await until('all nodes are ready', 60, async () => {
    const nodes = await call(first.socket, 'GET', '/nodes')
    return nodes.filter((n) => n.Status.State === 'ready').length === hosts.length
  })
  return joins
}

/** Seconds until the cluster's first tasks run. Only the first host has the image, so the others pull it. */
async function firstScale(host, name) {
  docker(host, 'service', 'create', '-d', '--name', 'web', '--replicas', '0', name, 'sleep', '1d')
  const begun = performance.now()
  docker(host, 'service', 'scale', '-d', `web=${TASKS}`)
  await running(host, 'web', TASKS, 180)
  return (performance.now() - begun) / 1000
}

/** The CPU use of the leader's engine, in percent of a core. */
async function idleLeader({ plan: { hosts } }) {
  await clock.sleep(SETTLE_MS)
  const leader = (await call(hosts[0].socket, 'GET', '/nodes')).find((n) => n.ManagerStatus?.Leader)
  const host = hosts.find((h) => leader.ManagerStatus.Addr.startsWith(`${h.address}:`))
  const [before, begun] = [cpuSeconds(host), performance.now()]
  await clock.sleep(IDLE_MS)
  return ((cpuSeconds(host) - before) * 100_000) / (performance.now() - begun)
}

header(`a new cluster of 3 managers and 2 workers, ${rounds} rounds in turn`)
const results = { join: {}, manager: {}, worker: {}, scale: {}, idle: {} }
const note = (measure, { name }, value) => {
  results[measure][name] = [...(results[measure][name] ?? []), value]
}
await withPackagedDaemon(async (shoald) => {
  const options = { lab: 'bn', net: '10.83', shoald }
  for (let round = 1; round <= rounds; round++)
    await withEngines(
      { managers: 3, workers: 2 },
      async (engines) => {
        for (const e of engines) {
          const [host] = e.lab.plan.hosts
          const name = await image(e.lab, host)
          const joins = await form(e.lab)
          for (const { role, ms } of joins) note(role, e, ms)
          note('join', e, median(joins.map((j) => j.ms)))
          note('scale', e, await firstScale(host, name))
        }
        if (round < rounds) return
        const idle = await Promise.all(engines.map((e) => idleLeader(e.lab)))
        for (const [i, e] of engines.entries()) note('idle', e, idle[i])
      },
      options,
    )
})
row(`first scale 0 to ${TASKS} (goal 0.2)`, results.scale, 's')
row('swarm join (goal 0.5)', results.join)
row('  of a manager', results.manager)
row('  of a worker', results.worker)
row('idle leader (goal 1 %)', results.idle, '% of a core')
