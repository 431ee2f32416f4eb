import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { constants } from 'node:os'
import { join } from 'node:path'
import { systemClock } from '../../src/common/index.js'
import { call, Lab, type LabHost, labDir, WEB_CHANGES, webRootfs } from '../../src/lab/index.js'
import { startTicks } from '../../src/lab/kernel.js'
import { planLab } from '../../src/lab/plan.js'
import { DOCKERS } from '../support/docker-clients.js'
import { SHOALD } from '../support/programs.js'
import { type Result, run } from '../support/run.js'
import { requireProgram } from '../support/skip.js'
import { presetElectionTimeout, TEST_TIMEOUTS } from '../support/timeouts.js'
import { failOnCrash } from './daemon-crashes.js'

export { call, Lab, type LabHost, labDir, type Result, SHOALD }
export const clock = systemClock

export { DOCKERS }
export const DOCKER = DOCKERS[0] ?? 'docker'

/** Runs a docker command against a host; never throws for its exit status. */
export function docker(
  host: LabHost,
  args: readonly string[],
  options: { readonly docker?: string; readonly input?: string | Buffer; readonly timeoutMs?: number } = {},
): Promise<Result> {
  return run(options.docker ?? DOCKER, args, {
    // The classic builder, whichever a client would take: test/integration/buildkit.test.ts has the other one.
    env: {
      ...process.env,
      DOCKER_HOST: `unix://${host.socket}`,
      // `backup target add` would create a missing directory for its key.
      DOCKER_CONFIG: args.includes('target') ? '/dev/null' : '/nonexistent',
      DOCKER_BUILDKIT: '0',
    },
    timeout: options.timeoutMs ?? 90_000,
    input: options.input,
  })
}

/** Standard output, trimmed; throws with the command's own words when it fails. */
export async function ok(host: LabHost, ...args: string[]): Promise<string> {
  const r = await docker(host, args)
  if (r.status !== 0) throw new Error(`docker ${args.join(' ')}: ${r.status}: ${r.stderr.trim() || r.stdout.trim()}`)
  return r.stdout.trim()
}

/** A lab of this test's own. What a run that was cut short left under its name goes first. Skips without a docker client. */
export async function lab(
  name: string,
  subnet: string,
  managers: number,
  workers: number,
  engineFlags: readonly string[] = [],
  engine = SHOALD,
  diskBytes?: number,
  isolated = false,
): Promise<Lab> {
  requireProgram('docker')
  const maker = join(labDir(name), 'maker')
  if (existsSync(join(labDir(name), 'lab.json'))) {
    const [pid, ticks] = existsSync(maker) ? readFileSync(maker, 'utf8').split(' ').map(Number) : []
    if (pid && pid !== process.pid && startTicks(pid) === ticks)
      throw new Error(`lab ${name} is in use by the test that runs as process ${pid}: give this one another name`)
    await Lab.open(name, clock).down()
  }
  const sign = (): void => writeFileSync(maker, `${process.pid} ${startTicks(process.pid)}`)
  const options = { name, subnet, managers, workers, engine, engineFlags, diskBytes }
  if (!isolated) return failOnCrash(await Lab.up(options, clock, sign))
  const plan = { ...planLab(options), isolated }
  return failOnCrash(await Lab.create({ plan, engine: { path: engine, flags: engineFlags } }, clock, sign))
}

/** The lab's busybox image with a web page, on the host and in the registry. */
export async function webImage(l: Lab, host: LabHost): Promise<string> {
  const repo = `${l.plan.registry}/web`
  await call(
    host.socket,
    'POST',
    `/images/create?fromSrc=-&repo=${encodeURIComponent(repo)}&tag=1&${WEB_CHANGES.map((c) => `changes=${encodeURIComponent(c)}`).join('&')}`,
    { stream: webRootfs() },
  )
  await ok(host, 'push', `${repo}:1`)
  return `${repo}:1`
}

/**
 * Repeats an attempt until it has a result. The pauses grow with the wait. They grow further for a slow attempt, such as one
 * that starts a program.
 */
export async function until<T>(
  what: string,
  seconds: number,
  attempt: () => Promise<T | null | undefined | false>,
): Promise<T> {
  const deadline = clock.monotonic() + seconds * 1000
  let last = ''
  let pauseMs = 30
  for (;;) {
    const startMs = clock.monotonic()
    try {
      const v = await attempt()
      if (v) return v
    } catch (e) {
      last = `: ${(e as Error).message}`
    }
    if (clock.monotonic() > deadline) throw new Error(`${what}: not within ${seconds} s${last}`)
    const pauseMaxMs = Math.min(Math.max(250, 4 * (clock.monotonic() - startMs)), 1000)
    await clock.sleep(pauseMs)
    pauseMs = Math.min(pauseMs * 1.3, pauseMaxMs)
  }
}

/** Waits until a container's first process has a handler for the signal. Before that, the kernel discards the signal. */
export function handlesSignal(host: LabHost, container: string, signal: NodeJS.Signals): Promise<boolean> {
  return until(`${container} handles ${signal}`, 60, async () => {
    const { State } = await call<{ State: { Pid: number } }>(host.socket, 'GET', `/containers/${container}/json`)
    const caught = /^SigCgt:\s+(\w+)$/m.exec(readFileSync(`/proc/${State.Pid}/status`, 'utf8'))![1]
    return ((BigInt(`0x${caught}`) >> BigInt(constants.signals[signal] - 1)) & 1n) === 1n
  })
}

/** The settings of a swarm that behaves as Docker's does. A test passes `{}` for Shoal's defaults. */
const DOCKER_SETTINGS: object = { VolumeHomes: false, LogRetentionSeconds: 0 }

/** Creates a swarm on one of the hosts. `others` may join it later. */
export async function initSwarm(
  first: LabHost,
  others: readonly LabHost[] = [],
  timeouts = TEST_TIMEOUTS,
  settings = DOCKER_SETTINGS,
): Promise<void> {
  for (const h of [first, ...others])
    if (h.role === 'manager') await presetElectionTimeout(join(h.dataRoot, 'swarm'), timeouts)
  const Spec = { ...settings, Dispatcher: { HeartbeatPeriod: timeouts.dispatcherHeartbeatPeriod } }
  const body = { ListenAddr: '0.0.0.0:2377', AdvertiseAddr: first.address, Spec }
  await call(first.socket, 'POST', '/swarm/init', { body, timeoutMs: 120_000 })
}

export async function swarm(
  l: { readonly plan: { readonly hosts: readonly LabHost[] } },
  timeouts = TEST_TIMEOUTS,
  settings = DOCKER_SETTINGS,
): Promise<void> {
  const [first, ...others] = l.plan.hosts as readonly [LabHost, ...LabHost[]]
  await initSwarm(first, others, timeouts, settings)
  for (const h of others) {
    const token = await ok(first, 'swarm', 'join-token', '-q', h.role)
    await ok(h, 'swarm', 'join', '--advertise-addr', h.address, '--token', token, `${first.address}:2377`)
  }
  await until(
    'all nodes are ready',
    60,
    async () => (await nodes(first)).filter((n) => n.Status.State === 'ready').length === l.plan.hosts.length,
  )
}

export interface NodeJson {
  ID: string
  Description: { Hostname: string }
  Status: { State: string; Addr: string }
  ManagerStatus?: { Leader?: boolean; Reachability: string }
}
export const nodes = (h: LabHost): Promise<NodeJson[]> =>
  call<NodeJson[]>(h.socket, 'GET', '/nodes', { timeoutMs: 15_000 })

export interface TaskJson {
  ID: string
  NodeID: string
  Slot: number
  DesiredState: string
  Status: { State: string; Err?: string; ContainerStatus?: { ContainerID: string; PID: number } }
}
export const tasks = (h: LabHost, service: string): Promise<TaskJson[]> =>
  call<TaskJson[]>(
    h.socket,
    'GET',
    `/tasks?filters=${encodeURIComponent(JSON.stringify({ service: { [service]: true } }))}`,
    { timeoutMs: 15_000 },
  )

export const running = (h: LabHost, service: string, n: number, seconds: number): Promise<TaskJson[]> =>
  until(`${n} tasks of ${service} run`, seconds, async () => {
    const wanted = (await tasks(h, service)).filter((t) => t.DesiredState === 'running')
    return wanted.length === n && wanted.every((t) => t.Status.State === 'running') ? wanted : null
  })
