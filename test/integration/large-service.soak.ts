// npm run soak -- large-service [REPLICAS]: three real managers create, list and remove a service whose tasks fit on no node,
// while a small service beside it is updated again and again. There must be no election but the one for a leader that is killed.
import { readFileSync } from 'node:fs'
import { call, clock, type LabHost, lab, nodes, ok, running, swarm, tasks, until, webImage } from './support.js'

const replicas = Number(process.argv[2] ?? 100_000)
if (!(replicas > 0)) throw new Error(`npm run soak -- large-service [REPLICAS]: ${process.argv[2]} is not a number`)
const PHASE_SECONDS = 900
const timeoutMs = PHASE_SECONDS * 1000

const l = await lab('slarge', '10.93.100', 3, 0)
const { hosts } = l.plan
const failures: string[] = []

const elections = (): number =>
  hosts.reduce((sum, h) => sum + readFileSync(h.log, 'utf8').split('msg="raft leadership won"').length - 1, 0)

function cpuSeconds(h: LabHost): number {
  const fields = readFileSync(`/proc/${l.daemonPid(h)}/stat`, 'utf8')
    .split(') ')[1]!
    .split(' ')
  return (Number(fields[11]) + Number(fields[12])) / 100
}

const peakMegabytes = (h: LabHost): number =>
  Math.round(Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${l.daemonPid(h)}/status`, 'utf8'))![1]) / 1024)

/** Replaces the small service's task, and returns how long it took until the new one ran, in seconds. */
async function updateSmall(h: LabHost): Promise<number> {
  const [old] = await running(h, 'small', 1, 60)
  const begunMs = clock.monotonic()
  await ok(h, 'service', 'update', '--detach', '--force', 'small')
  await until('the small service is updated', 60, async () =>
    (await tasks(h, 'small')).some(
      (t) => t.ID !== old!.ID && t.DesiredState === 'running' && t.Status.State === 'running',
    ),
  )
  return (clock.monotonic() - begunMs) / 1000
}

/** Runs `work` beside updates of the small service through `client`, and reports what it cost. */
async function phase(name: string, client: LabHost, work: () => Promise<unknown>): Promise<void> {
  const up = hosts.filter((h) => l.isUp(h))
  const before = { ms: clock.monotonic(), elections: elections(), cpu: up.map(cpuSeconds) }
  const updates: number[] = []
  let isDone = false
  const update = async (): Promise<void> => {
    do {
      updates.push(await updateSmall(client))
      await clock.sleep(1000)
    } while (!isDone)
  }
  let seconds = 0
  const finish = (): void => {
    isDone = true
    seconds = (clock.monotonic() - before.ms) / 1000
  }
  await Promise.all([work().finally(finish), update()])
  const count = elections() - before.elections
  if (count > 0) failures.push(`${count} elections during "${name}"`)
  const costs = up.map((h, i) => `${h.name} ${(cpuSeconds(h) - before.cpu[i]!).toFixed(1)} s, ${peakMegabytes(h)} MB`)
  console.log(
    `${name}: ${seconds.toFixed(0)} s, ${count} elections; ${updates.length} updates of the small service, the slowest ` +
      `${Math.max(...updates).toFixed(1)} s; CPU time and peak memory: ${costs.join('; ')}`,
  )
}

/** Waits until the scheduler has tried the task of the last slot, and returns its id. */
const lastTask = (h: LabHost): Promise<string> =>
  until('the last task is pending', PHASE_SECONDS, async () => {
    await clock.sleep(1000)
    const path = `/shoal/services/large/explain?task=${replicas}`
    const [task] = (await call<{ Tasks: { TaskID: string; Why: string }[] }>(h.socket, 'GET', path)).Tasks
    return task?.Why.startsWith('no suitable node') && task.TaskID
  })

async function checkSlots(h: LabHost): Promise<void> {
  const path = `/tasks?filters=${encodeURIComponent('{"service":["large"]}')}`
  const all = await call<{ Slot: number }[]>(h.socket, 'GET', path, { timeoutMs })
  const slots = new Set(all.map((t) => t.Slot)).size
  if (all.length !== replicas || slots !== replicas)
    failures.push(`${h.name} lists ${all.length} tasks in ${slots} slots`)
}

try {
  await swarm(l)
  const leaderName = (await nodes(hosts[0]!)).find((n) => n.ManagerStatus?.Leader)!.Description.Hostname
  const leader = hosts.find((h) => h.name === leaderName)!
  const client = hosts.find((h) => h !== leader)!
  const image = await webImage(l, client)
  const create = (name: string, ...flags: string[]): Promise<string> =>
    ok(client, 'service', 'create', '--detach', '--name', name, '--stop-grace-period', '0s', ...flags, image)
  await create('small', '--constraint', `node.hostname==${client.name}`)
  await phase('idle', client, () => clock.sleep(3000))

  let lastId = ''
  await phase(`create ${replicas} tasks`, client, async () => {
    await create('large', '--replicas', String(replicas), '--constraint', 'node.labels.none==1')
    lastId = await lastTask(client)
  })
  await phase('list, explain and change a node', client, async () => {
    await checkSlots(client)
    await ok(leader, 'service', 'ls')
    await ok(leader, 'node', 'update', '--availability', 'pause', leader.name)
    for (const path of ['/shoal/status', '/shoal/services/large/explain'])
      await call(leader.socket, 'GET', path, { timeoutMs })
  })

  const beforeKill = elections()
  await l.killDaemon(leader)
  await until('another manager leads', 60, async () => elections() > beforeKill)
  await until('it accepts a write', 60, () => ok(client, 'node', 'update', '--label-add', 'a=b', client.name))
  await phase('under a new leader', client, () => clock.sleep(10_000))
  await l.startDaemon(leader)
  await phase('the old leader returns', client, () => lastTask(leader))
  if (elections() !== beforeKill + 1) failures.push(`${elections() - beforeKill} elections after the leader was killed`)

  await phase('remove', client, async () => {
    const id = await ok(client, 'service', 'inspect', '--format', '{{.ID}}', 'large')
    await ok(client, 'service', 'rm', 'large')
    const list = (filters: object): Promise<{ ServiceID: string }[]> =>
      call(client.socket, 'GET', `/tasks?filters=${encodeURIComponent(JSON.stringify(filters))}`, { timeoutMs })
    await until('the last task is gone', PHASE_SECONDS, () =>
      call(client.socket, 'GET', `/tasks/${lastId}`).then(
        () => false,
        (e: Error) => e.message.includes('not found'),
      ),
    )
    await until('all tasks are gone', PHASE_SECONDS, async () => (await list({})).every((t) => t.ServiceID !== id))
  })
} catch (e) {
  for (const h of hosts)
    console.log(`${h.name}: ${readFileSync(h.log, 'utf8').trimEnd().split('\n').slice(-15).join('\n')}\n`)
  throw e
} finally {
  await l.down()
}
console.log(failures.join('\n') || 'no election but the one for the killed leader')
process.exit(failures.length > 0 ? 1 : 0)
