// npm run bench -- swarm [WORKERS [TASKS [FEW]]]: three managers start TASKS (20,000) on WORKERS (1,000) simulated workers, and
// then again after a restart of all hosts, and while their leader is killed. Before that, another cluster starts them on FEW workers (a tenth; 0 skips it).
// Exits with 1 if a task is lost or doubled, or a worker is counted as down.
import { readFileSync } from 'node:fs'
import { cpus, loadavg, release } from 'node:os'
import { simulatedStatus } from '../build/src/lab/index.js'
import { simulatorPids, startSimulated } from '../build/src/lab/simulated.js'
import { REBALANCE_MS } from '../build/src/worker/options.js'
import { call, clock, cpuSeconds, SHOALD, until, withLab } from './lib.mjs'

const [WORKERS = 1000, TASKS = 20_000, FEW = Math.ceil(WORKERS / 10)] = process.argv.slice(2).map(Number)
const REPLICAS = 100
const WRITES_MAX = 4
const IDLE_S = 5
const TIMEOUT_S = 240 * Math.max(1, TASKS / 20_000)
if (![WORKERS, TASKS / REPLICAS, FEW + 1].every((n) => Number.isInteger(n) && n > 0)) {
  console.error(`usage: swarm [WORKERS [TASKS [FEW]]], with whole numbers and a multiple of ${REPLICAS} tasks`)
  process.exit(2)
}

const sum = (values) => values.reduce((a, b) => a + b, 0)
const print = (name, text) => console.log(`  ${name.padEnd(26)} ${text}`)
const managersOf = (lab) => lab.plan.hosts.filter((h) => lab.isUp(h))
const peakMb = (pid) => (Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1]) * 1024) / 1e6
const raftOf = (host) => call(host.socket, 'GET', '/shoal/node/raft')

function check(name, isMet, text) {
  print(name, `${text}${isMet ? '' : '   FAILED'}`)
  if (!isMet) process.exitCode = 1
}

/** Like `until`, but seldom enough not to take CPU time from the cluster. */
const poll = (what, attempt) => until(what, TIMEOUT_S, async () => (await attempt()) || clock.sleep(100))

const leaderOf = (lab) =>
  poll('there is a leader', async () => {
    for (const host of managersOf(lab)) if ((await raftOf(host)).Role === 'leader') return host
  })

function simulatorCpuSeconds(lab) {
  // proc(5): utime and stime.
  const ticks = (pid) => readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1].split(' ').slice(11, 13).map(Number)
  return sum(simulatorPids(lab.plan).flatMap(ticks)) / 100
}

/** The time that `work` takes, and the CPU time of each manager and of the simulated workers meanwhile; all in seconds. */
async function measure(lab, work) {
  const read = () => [performance.now() / 1000, simulatorCpuSeconds(lab), ...lab.plan.hosts.map(cpuSeconds)]
  const before = read()
  await work()
  const [seconds, workers, ...managers] = read().map((value, i) => value - before[i])
  return { seconds, workers, managers }
}

const cpuText = ({ managers, workers }) =>
  `CPU time: managers ${managers.map((s) => s.toFixed(1)).join(' + ')} s, workers ${workers.toFixed(1)} s`

/** A few writes at a time, with retries. `doneStatus` is the answer if an attempt that got no answer has had its effect. */
async function writeEach(services, doneStatus, write) {
  const attempt = async (service) => {
    await write(service).catch((e) => {
      if (e.fields?.status !== doneStatus) throw e
    })
    return true
  }
  await Promise.all(
    Array.from({ length: WRITES_MAX }, async () => {
      for (let s = services.pop(); s; s = services.pop()) await poll(`service ${s} is written`, () => attempt(s))
    }),
  )
}

/** Creates the services through one manager, and waits until it counts all their tasks as running. */
async function startTasks(lab, manager) {
  const names = Array.from({ length: TASKS / REPLICAS }, (_, i) => `s${i}`)
  const create = (Name) =>
    call(manager.socket, 'POST', '/services/create', {
      body: {
        Name,
        Mode: { Replicated: { Replicas: REPLICAS } },
        TaskTemplate: {
          ContainerSpec: { Image: `${lab.plan.registry}/web:1` },
          Placement: { Constraints: ['engine.labels.shoal.simulated==true'] },
        },
      },
    })
  await writeEach(names, 409, create)
  await poll('the workers run all tasks', () => simulatedStatus(lab.plan).tasks >= TASKS)
  await poll('the managers count all tasks as running', async () => {
    const services = await call(manager.socket, 'GET', '/services?status=true')
    return sum(services.map((s) => s.ServiceStatus.RunningTasks)) >= TASKS
  })
}

async function removeTasks(lab, manager) {
  const ids = (await call(manager.socket, 'GET', '/services')).map(({ ID }) => ID)
  await writeEach(ids, 404, (id) => call(manager.socket, 'DELETE', `/services/${id}`))
  await poll('the workers run no task', () => simulatedStatus(lab.plan).tasks === 0)
  await poll('the managers have no task', async () => (await call(manager.socket, 'GET', '/tasks')).length === 0)
}

/** Each slot must have had exactly one task, which a worker has started once and still runs. */
async function checkTasks(lab, manager, startsBefore) {
  const tasks = []
  for (const { ID } of await call(manager.socket, 'GET', '/services')) {
    const filters = encodeURIComponent(JSON.stringify({ service: [ID] }))
    tasks.push(...(await call(manager.socket, 'GET', `/tasks?filters=${filters}`)))
  }
  const slots = new Set(tasks.filter((t) => t.Status.State === 'running').map((t) => `${t.ServiceID}.${t.Slot}`))
  const { tasks: running, taskStarts } = simulatedStatus(lab.plan)
  const counts = [tasks.length, slots.size, taskStarts - startsBefore, running]
  check(
    'no task lost or doubled',
    counts.every((n) => n === TASKS),
    `${counts[0]} tasks, ${counts[1]} slots running; the workers started ${counts[2]} and run ${counts[3]}`,
  )
}

/** The IDs of the nodes for which any leader has logged this message. */
const loggedNodes = (lab, message) =>
  new Set(
    lab.plan.hosts
      .flatMap((host) => readFileSync(host.log, 'utf8').split('\n'))
      .filter((line) => line.includes(message))
      .map((line) => /nodeId\W+(\w{25})/.exec(line)[1]),
  )

function checkWorkers(lab, killedId) {
  const count = (message) => [...loggedNodes(lab, message)].filter((id) => id !== killedId).length
  const down = count('node is down')
  check(
    'no worker counted as down',
    down === 0,
    `${down} down, ${count('node is unresponsive')} unresponsive for a time`,
  )
}

function printMemory(lab, killed = new Map()) {
  const peaks = lab.plan.hosts.map((h) => `${h.name} ${(killed.get(h.name) ?? peakMb(lab.daemonPid(h))).toFixed(0)}`)
  const workers = sum(simulatorPids(lab.plan).map(peakMb)).toFixed(0)
  print('peak memory', `${peaks.join(', ')} MB (target: below 500); workers ${workers} MB`)
}

/** Powers off all hosts and workers, and starts them again. The workers have lost their tasks. */
async function restart(lab) {
  const { Term } = await raftOf(await leaderOf(lab))
  await lab.stop()
  const begunMs = performance.now()
  const elapsed = () => `${((performance.now() - begunMs) / 1000).toFixed(0)} s`
  await lab.resume(lab.plan.hosts)
  await startSimulated(lab.plan, clock)
  await poll('all workers are ready', () => simulatedStatus(lab.plan).ready === lab.plan.simulated)
  const ready = elapsed()
  await poll('the workers run all tasks', () => simulatedStatus(lab.plan).tasks >= TASKS)
  const leader = await leaderOf(lab)
  print('restart', `workers ready after ${ready}, all tasks running after ${elapsed()}`)
  // The first term is that of the election at the start.
  print('further Raft terms', String((await raftOf(leader)).Term - Term - 1))
  printMemory(lab)
  checkWorkers(lab, null)
}

/** Starts the tasks again, and powers off the leader when half of them run. */
async function killLeader(lab) {
  const leader = await leaderOf(lab)
  const follower = managersOf(lab).find((h) => h !== leader)
  const removal = await measure(lab, () => removeTasks(lab, leader))
  print('tasks removed', `${removal.seconds.toFixed(1)} s; ${cpuText(removal)}`)
  const { NodeID } = (await call(leader.socket, 'GET', '/info')).Swarm
  const before = { ...simulatedStatus(lab.plan), term: (await raftOf(leader)).Term }
  const killed = new Map()
  const kill = async () => {
    await poll('half of the tasks run', () => simulatedStatus(lab.plan).tasks >= TASKS / 2)
    killed.set(leader.name, peakMb(lab.daemonPid(leader)))
    const { tasks } = simulatedStatus(lab.plan)
    await lab.kill(leader)
    print(`leader ${leader.name} killed`, `with ${tasks} tasks running`)
  }
  const { seconds } = await measure(lab, () => Promise.all([startTasks(lab, follower), kill()]))
  // The killed manager's node shows that the heartbeat timeout has passed, and that the logs tell of it.
  await poll('the killed manager is down', () => loggedNodes(lab, 'node is down').has(NodeID))
  await clock.sleep(IDLE_S * 1000)
  await poll('all workers are ready', () => simulatedStatus(lab.plan).ready === lab.plan.simulated)
  const sessions = simulatedStatus(lab.plan).sessions - before.sessions
  const terms = (await raftOf(follower)).Term - before.term
  print('tasks to Running', `${seconds.toFixed(1)} s; ${sessions} new sessions, ${terms} new Raft terms`)
  printMemory(lab, killed)
  await checkTasks(lab, follower, before.taskStarts)
  checkWorkers(lab, NodeID)
}

/** Runs one cluster, and returns its managers' CPU time for each task in ms. */
function run(workers, then) {
  console.log(`${workers} workers`)
  const options = { name: 'bswarm', subnet: '10.89.7', managers: 3, simulated: 1, engine: SHOALD }
  return withLab(options, async (lab) => {
    const joins = await measure(lab, () => lab.simulate(workers))
    print('workers joined', `${joins.seconds.toFixed(1)} s; ${cpuText(joins)}`)
    checkWorkers(lab, null)
    // New agents move their sessions to their preferred managers, which is not part of the cost of tasks.
    await clock.sleep(REBALANCE_MS)
    const idle = await measure(lab, () => clock.sleep(IDLE_S * 1000))
    print('idle', `${idle.seconds.toFixed(1)} s; ${cpuText(idle)}`)
    const leader = await leaderOf(lab)
    const { Term } = await raftOf(leader)
    const start = await measure(lab, () => startTasks(lab, leader))
    print('tasks to Running', `${start.seconds.toFixed(1)} s; ${cpuText(start)}`)
    print('new Raft terms', String((await raftOf(leader)).Term - Term))
    print('tasks a second', `${(TASKS / start.seconds).toFixed(0)} (target: 1500)`)
    const taskMs = (1000 * sum(start.managers)) / TASKS
    print("managers' CPU time a task", `${taskMs.toFixed(3)} ms`)
    printMemory(lab)
    await checkTasks(lab, leader, 0)
    checkWorkers(lab, null)
    await then?.(lab).catch((e) => {
      throw new Error(`${e.message}; the workers report ${JSON.stringify(simulatedStatus(lab.plan))}`)
    })
    return taskMs
  })
}

console.log(
  `3 managers, ${TASKS} tasks in services of ${REPLICAS}; ${cpus().length} cores, load ${loadavg()[0].toFixed(1)}, Linux ${release()}, Node ${process.versions.node}`,
)
const fewMs = FEW > 0 && (await run(FEW))
const manyMs = await run(WORKERS, async (lab) => {
  await restart(lab)
  await killLeader(lab)
})
if (fewMs)
  console.log(
    `CPU time a task with ${WORKERS} workers / with ${FEW}: ${(manyMs / fewMs).toFixed(2)} (target: at most 1.3)`,
  )
