// npm run bench -- new-cluster [ROUNDS]: a cluster of 3 managers and 2 workers that has just been formed, ours and dockerd in turn:
// `swarm join` and the first scale from 0 to 30. Each round has new hosts. It measures the program as
// packages have it, or the daemon that SHOALD names.
import {
  call,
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

header(`a new cluster of 3 managers and 2 workers, ${rounds} rounds in turn`)
const results = { join: {}, manager: {}, worker: {}, scale: {} }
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
      },
      options,
    )
})
row(`first scale 0 to ${TASKS} (goal 0.2)`, results.scale, 's')
row('swarm join (goal 0.5)', results.join)
row('  of a manager', results.manager)
row('  of a worker', results.worker)
