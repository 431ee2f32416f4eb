// npm run bench -- many-services [COUNT]: an operator's commands on COUNT (60) services with a published port each, on a lab of
// five hosts, ours and dockerd in turn. It prints the time until each has had its effect, and the daemons' CPU time for one service.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { call, clock, cpuSeconds, docker, header, image, row, swarm, until, withEngines } from './lib.mjs'

const count = Number(process.argv[2] ?? 60)
if (!Number.isInteger(count) || count < 1 || count > 5000)
  throw new Error(`${process.argv[2]} is not a number of services from 1 to 5000`)
const FIRST_PORT = 9000
/** Listing all services costs the engines more than most changes do, so it is not repeated at once. */
const POLL_MS = 200
const WAIT_S = 120 + count
const names = Array.from({ length: count }, (_, i) => `s${i}`)

const eventually = (what, isDone) =>
  until(what, WAIT_S, async () => (await isDone()) || clock.sleep(POLL_MS).then(() => false))

const untilReplicas = (host, replicas) =>
  eventually(`every service has ${replicas} tasks`, async () => {
    const services = await call(host.socket, 'GET', '/services?status=true')
    return services.length === count && services.every((s) => s.ServiceStatus.RunningTasks === replicas)
  })

const untilEmpty = (hosts) =>
  eventually('no container runs', async () => {
    const lists = await Promise.all(hosts.map((host) => call(host.socket, 'GET', '/containers/json')))
    return lists.flat().length === 0
  })

/** Returns the measures in their order, by name. Each begins with what the one before has left. */
function measuresFor(hosts, reference, file) {
  const [leader] = hosts
  const service = (i) => ({ image: reference, init: true, command: 'sleep 1d', ports: [`${FIRST_PORT + i}:80`] })
  writeFileSync(file, JSON.stringify({ services: Object.fromEntries(names.map((name, i) => [name, service(i)])) }))
  const scale = (replicas) => {
    docker(leader, 'service', 'scale', '-d', ...names.map((name) => `${name}=${replicas}`))
    return untilReplicas(leader, replicas)
  }
  const deploy = () => {
    docker(leader, 'stack', 'deploy', '-d', '-c', file, 'app')
    return untilReplicas(leader, 1)
  }
  const remove = (prefix) => {
    docker(leader, 'service', 'rm', ...names.map((name) => prefix + name))
    return untilEmpty(hosts)
  }
  return {
    'create one by one'() {
      for (const [i, name] of names.entries()) {
        const flags = ['--name', name, '--init', '--network', 'net', '-p', `${FIRST_PORT + i}:80`]
        docker(leader, 'service', 'create', '-d', ...flags, reference, 'sleep', '1d')
      }
      return untilReplicas(leader, 1)
    },
    'scale all to 2': () => scale(2),
    'node ps': () => docker(leader, 'node', 'ps', ...hosts.map((host) => host.name)),
    'scale all to 0': () => scale(0).then(() => untilEmpty(hosts)),
    'remove them': () => remove(''),
    'stack deploy': deploy,
    'stack deploy, unchanged': deploy,
    'remove the running services': () => remove('app_'),
  }
}

async function prepare(lab) {
  const { hosts } = lab.plan
  await swarm(lab)
  const reference = await image(lab, hosts[0])
  for (const host of hosts) docker(host, 'pull', '-q', reference)
  // Each service and each task has an address on it, and a default subnet has 254.
  docker(hosts[0], 'network', 'create', '-d', 'overlay', '--subnet', '10.200.0.0/16', 'net')
  return reference
}

header(`${count} services on 3 managers and 2 workers, one round in turn`)
const dir = mkdtempSync(join(tmpdir(), 'shoal-bench-'))
const [seconds, cpuMs] = [{}, {}]
try {
  const measureAll = async (engines) => {
    for (const { name, lab } of engines) {
      const { hosts } = lab.plan
      const used = () => hosts.reduce((sum, host) => sum + cpuSeconds(host), 0)
      for (const [measure, run] of Object.entries(measuresFor(hosts, await prepare(lab), join(dir, 'stack.json')))) {
        const [usedBefore, begunMs] = [used(), performance.now()]
        await run()
        seconds[measure] = { ...seconds[measure], [name]: [(performance.now() - begunMs) / 1000] }
        cpuMs[measure] = { ...cpuMs[measure], [name]: [((used() - usedBefore) * 1000) / count] }
      }
    }
  }
  await withEngines({ managers: 3, workers: 2 }, measureAll, { lab: 'bm', net: '10.79' })
} finally {
  rmSync(dir, { recursive: true })
}
for (const [measure, results] of Object.entries(seconds)) row(measure, results, 's')
console.log('CPU time of all five daemons for one service')
for (const [measure, results] of Object.entries(cpuMs)) row(measure, results)
