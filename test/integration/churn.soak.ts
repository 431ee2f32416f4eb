// npm run soak -- churn [MINUTES]: replicas fail and restart without delay, while networks, secrets and published services are created
// and removed. Prints each daemon's memory, open files and swarm directory by minute, and fails unless the managers' memory levels off.
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { call, clock, type LabHost, lab, ok, running, swarm, until, webImage } from './support.js'

const minutes = Number(process.argv[2] ?? 60)
if (!Number.isInteger(minutes) || minutes < 1)
  throw new Error(`npm run soak -- churn [MINUTES]: ${process.argv[2]} is not a whole number of minutes`)
/** At this pace, the 10,000 entries after which Raft takes a snapshot need about 15 minutes. */
const ROUND_MS = 1700
const SAMPLE_MS = 5000
/**
 * Memory has levelled off if its median in the last third of the run is at most this much above that in the middle third. The
 * first third is for the heap to reach its size. The Raft log stays in memory until a snapshot, so a third has to be longer than
 * the time between two snapshots: runs of less than 50 minutes can fail without a leak.
 */
const GROWTH_MAX = 0.05
/** The share of rounds that may fail, as they do during an election. */
const FAILED_ROUNDS_MAX = 0.05

const median = (values: readonly number[]): number =>
  [...values].sort((a, b) => a - b)[values.length >> 1] ?? Number.NaN
const residentMb = (pid: number): number =>
  (Number(/VmRSS:\s+(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1]) * 1024) / 1e6

/** Of the process and its ended children. */
function cpuSeconds(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
  // proc(5): utime, stime, cutime, cstime.
  const ticks = stat
    .slice(stat.lastIndexOf(')') + 2)
    .split(' ')
    .slice(11, 15)
  return ticks.reduce((sum, t) => sum + Number(t), 0) / 100
}

/** The space on disk. Files may disappear meanwhile. */
function directoryMb(dir: string): number {
  const files = readdirSync(dir, { recursive: true, encoding: 'utf8' })
  return files.reduce((sum, f) => sum + (statSync(join(dir, f), { throwIfNoEntry: false })?.blocks ?? 0) * 512, 0) / 1e6
}

/** Creates a network, a secret and a published service that uses both, waits for its task, and removes them all. */
async function churn(host: LabHost, image: string, round: number): Promise<void> {
  const name = `churn${round}`
  const created: string[] = []
  const create = async (path: string, body: object): Promise<string> => {
    const answer = await call<{ ID?: string; Id?: string }>(host.socket, 'POST', `${path}/create`, { body })
    const id = (answer.ID ?? answer.Id)!
    created.unshift(`${path}/${id}`)
    return id
  }
  try {
    const network = await create('/networks', { Name: name, Driver: 'overlay' })
    const secret = await create('/secrets', { Name: name, Data: Buffer.from(name).toString('base64') })
    const Secrets = [{ SecretID: secret, SecretName: name, File: { Name: 'secret', UID: '0', GID: '0', Mode: 0o444 } }]
    await create('/services', {
      Name: name,
      TaskTemplate: { ContainerSpec: { Image: image, StopGracePeriod: 0, Secrets }, Networks: [{ Target: network }] },
      EndpointSpec: { Ports: [{ TargetPort: 80 }] },
    })
    await running(host, name, 1, 60)
  } finally {
    for (const path of created) await until(`${path} is removed`, 60, () => remove(host, path))
  }
}

const remove = (host: LabHost, path: string): Promise<boolean> => call(host.socket, 'DELETE', path).then(() => true)

const l = await lab('schurn', '10.93.111', 3, 1)
const daemons = l.plan.hosts.map((host) => ({ host, pid: l.daemonPid(host), samples: [] as number[] }))
const managers = daemons.filter((d) => d.host.role === 'manager')
let rounds = 0
let failedRounds = 0
try {
  const m1 = managers[0]!.host
  await swarm(l)
  const image = await webImage(l, m1)
  for (const { host } of daemons) await ok(host, 'pull', '-q', image)
  await ok(
    ...([m1, 'service', 'create', '-d', '--name', 'failing', '--replicas', '2', '--restart-delay', '0s'] as const),
    ...[image, 'sh', '-c', 'sleep 3; exit 1'],
  )

  const startMs = clock.monotonic()
  const endMs = startMs + minutes * 60_000
  const sleepUntil = (ms: number): Promise<void> => clock.sleep(Math.max(0, ms - clock.monotonic()))
  const load = async (): Promise<void> => {
    while (clock.monotonic() < endMs) {
      const nextMs = clock.monotonic() + ROUND_MS
      await churn(managers[rounds % managers.length]!.host, image, ++rounds).catch((e: Error) => {
        failedRounds++
        console.log(`round ${rounds} failed: ${e.message}`)
      })
      await sleepUntil(nextMs)
    }
  }
  const totalCpu = (): number => daemons.reduce((sum, d) => sum + cpuSeconds(d.pid), 0)
  let lastCpu = totalCpu()
  const report = (minute: number): void => {
    const cells = daemons.map(({ host, pid }) => {
      const [files, disk] = [readdirSync(`/proc/${pid}/fd`).length, directoryMb(join(host.dataRoot, 'swarm'))]
      return `${host.name} ${residentMb(pid).toFixed(0)} / ${files} / ${disk.toFixed(1)}`.padEnd(22)
    })
    const cpu = totalCpu()
    console.log(
      `${String(minute).padStart(3)}  ${cells.join('')} ${rounds} rounds, ${((cpu - lastCpu) / 60).toFixed(2)} cores`,
    )
    lastCpu = cpu
  }
  const measure = async (): Promise<void> => {
    for (let ms = 0; ms <= minutes * 60_000; ms += SAMPLE_MS) {
      await sleepUntil(startMs + ms)
      for (const d of daemons) d.samples.push(residentMb(d.pid))
      if (ms % 60_000 === 0) report(ms / 60_000)
    }
  }
  console.log("minute, and for each daemon: RSS in MB / open files / swarm directory in MB; the daemons' CPU use")
  await Promise.all([load(), measure()])
  const snapshots = readFileSync(m1.log, 'utf8').split('raft snapshot taken').length - 1
  console.log(`${rounds} rounds, ${failedRounds} failed; ${m1.name} took ${snapshots} Raft snapshots`)
} finally {
  await l.down()
}

let hasFailed = failedRounds > rounds * FAILED_ROUNDS_MAX
console.log(`median RSS of the middle and the last third; a manager's may grow by ${GROWTH_MAX * 100} %`)
for (const { host, samples } of daemons) {
  const third = Math.floor(samples.length / 3)
  const [middle, last] = [median(samples.slice(-2 * third, -third)), median(samples.slice(-third))]
  const growth = last / middle - 1
  const isGrowing = host.role === 'manager' && growth > GROWTH_MAX
  hasFailed ||= isGrowing
  console.log(
    `${host.name}  ${middle.toFixed(0)} MB, ${last.toFixed(0)} MB: ${(growth * 100).toFixed(1)} %${isGrowing ? '  NOT LEVELLED OFF' : ''}`,
  )
}
process.exitCode = hasFailed ? 1 : 0
