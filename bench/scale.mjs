// npm run bench -- scale [ROUNDS] [short]: tasks started and replaced on a lab of five hosts, ours and dockerd in turn. Each round is shown when
// it is over. `short` leaves out the last measure, which is mostly waiting.
import { call, docker, header, image, row, running, swarm, until, withEngines } from './lib.mjs'

const rounds = Number(process.argv[2] ?? 3)
const isShort = process.argv[3] === 'short'
const GOALS = {
  'scale 0 to 30': 0.15,
  'scale 0 to 10 on an overlay': 0.15,
  'rolling update of 10 by 2': 0.25,
  // What the specification has both engines wait for is in it: 5 times 1 s until a task is killed, and 5 s of monitoring.
  'the same with its waits': 0.25,
}
/** Exits on its stop signal. */
const PROMPT = ['sh', '-c', 'trap "exit 0" TERM; while :; do sleep 1d & wait $!; done']
header(`services on 3 managers and 2 workers, ${rounds} rounds in turn`)

/** Seconds until the service has so many running tasks, all of them as specified. */
async function scale(e, service, replicas) {
  const begun = performance.now()
  docker(e.host, 'service', 'scale', '-d', `${service}=${replicas}`)
  await running(e.host, service, replicas, 180)
  return (performance.now() - begun) / 1000
}

async function update(e, service, round) {
  const begun = performance.now()
  docker(e.host, 'service', 'update', '-d', '--env-add', `ROUND=${round}`, service)
  await until('the update is complete', 300, async () => {
    const { Spec, UpdateStatus } = await call(e.host.socket, 'GET', `/services/${service}`)
    return UpdateStatus?.State === 'completed' && Spec.TaskTemplate.ContainerSpec.Env?.includes(`ROUND=${round}`)
  })
  return (performance.now() - begun) / 1000
}

await withEngines({ managers: 3, workers: 2 }, async (engines) => {
  for (const e of engines) {
    e.host = e.lab.plan.hosts[0]
    await swarm(e.lab)
    e.image = await image(e.lab, e.host)
    for (const h of e.lab.plan.hosts) docker(h, 'pull', '-q', e.image)
    docker(e.host, 'network', 'create', '-d', 'overlay', 'ov')
    const create = (name, command, ...flags) =>
      docker(
        ...[e.host, 'service', 'create', '-d', '--name', name, '--replicas', '0', '--stop-grace-period', '1s'],
        ...['--update-parallelism', '2', '--update-delay', '0s', ...flags, e.image, ...command],
      )
    create('web', ['sleep', '1d'])
    create('net', PROMPT, '--network', 'ov', '--update-monitor', '1ms')
    create('slow', ['sleep', '1d'], '--network', 'ov')
  }
  const measures = Object.keys(GOALS).slice(0, isShort ? 3 : 4)
  const results = Object.fromEntries(measures.map((m) => [m, Object.fromEntries(engines.map((e) => [e.name, []]))]))
  for (let round = 1; round <= rounds; round++) {
    for (const e of engines) {
      const note = (measure, seconds) => results[measure][e.name].push(seconds)
      note(measures[0], await scale(e, 'web', 30))
      await scale(e, 'web', 0)
      note(measures[1], await scale(e, 'net', 10))
      note(measures[2], await update(e, 'net', round))
      await scale(e, 'net', 0)
      if (isShort) continue
      await scale(e, 'slow', 10)
      note(measures[3], await update(e, 'slow', round))
      await scale(e, 'slow', 0)
    }
    const last = measures.map((m) => engines.map((e) => results[m][e.name].at(-1).toFixed(2)).join(' / '))
    console.log(`  round ${round}: ${last.join(',  ')} s`)
  }
  for (const m of measures) row(`${m} (goal ${GOALS[m]})`, results[m], 's')
})
