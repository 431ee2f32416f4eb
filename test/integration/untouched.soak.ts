// npm run soak -- untouched [MINUTES] [SEED]: the only manager, and then three of them, are killed, stopped and cut off for a few seconds while
// services come and go; now and then a worker's daemon is killed too. Nobody's container may notice: those of a service that nobody changes stay as they are, and no container on a worker starts
// a second time.
import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { intBetween, type Rng, seededRng } from '../../src/common/index.js'
import { soakSeed } from '../support/seed.js'
import {
  call,
  clock,
  DOCKER,
  type Lab,
  type LabHost,
  lab,
  nodes,
  ok,
  running,
  swarm,
  until,
  webImage,
} from './support.js'

const [minutes = 10, seed = soakSeed()] = process.argv.slice(2).map(Number)
/** Of the service that nobody changes. */
const STEADY = 10
/** No fault lasts so long that a leader counts a node as down. */
const LONGEST_MS = 4000
/** How long there may be no manager at all: nobody counts then. */
const LEADERLESS_MS = 20_000

interface ContainerJson {
  readonly Id: string
  readonly State: { readonly StartedAt: string; readonly Status: string }
}

/** The containers of the service that nobody changes, with the time of their start. */
async function steady(hosts: readonly LabHost[]): Promise<string[]> {
  const found: string[] = []
  for (const h of hosts)
    for (const id of (
      await ok(h, 'ps', '-aq', '--no-trunc', '--filter', 'label=com.docker.swarm.service.name=steady')
    ).split('\n')) {
      if (id === '') continue
      const c = await call<ContainerJson>(h.socket, 'GET', `/containers/${id}/json`)
      found.push(`${h.name} ${id.slice(0, 12)} ${c.State.Status} since ${c.State.StartedAt}`)
    }
  return found.sort()
}

/** Notes each start of a container that a worker tells of, with its time. After a kill the daemon is asked for what it has done since then. */
function follow(h: LabHost, starts: Set<string>): () => void {
  const since = `${Math.floor(clock.now() / 1000)}`
  let isOver = false
  let end = (): void => {}
  const ask = (): void => {
    const format = '{{.TimeNano}} {{.Actor.ID}} {{.Actor.Attributes.name}}'
    const events = spawn(DOCKER, ['events', '--since', since, '--filter', 'event=start', '--format', format], {
      env: { ...process.env, DOCKER_HOST: `unix://${h.socket}` },
      stdio: ['ignore', 'pipe', 'ignore'],
    })
    createInterface(events.stdout).on('line', (line) => starts.add(line))
    events.on('exit', () => {
      if (!isOver) void clock.sleep(100).then(ask)
    })
    end = () => events.kill()
  }
  ask()
  return () => {
    isOver = true
    end()
  }
}

/** Containers that started more than once. */
function again(starts: ReadonlySet<string>): string[] {
  const counts = new Map<string, number>()
  for (const line of starts) {
    const container = line.slice(line.indexOf(' ') + 1)
    counts.set(container, (counts.get(container) ?? 0) + 1)
  }
  return [...counts].filter(([, n]) => n > 1).map(([container, n]) => `started ${n} times: ${container}`)
}

/** Changes of a service without tasks, so that managers need a while to read their log again. */
async function fill(h: LabHost): Promise<void> {
  for (let i = 0; i < 30; i++) {
    const path = `/services/fill`
    const { Version, Spec } = await call<{ Version: { Index: number }; Spec: object }>(h.socket, 'GET', path)
    await call(h.socket, 'POST', `${path}/update?version=${Version.Index}`, {
      body: { ...Spec, Labels: { i: `${i}` } },
    })
  }
}

/** Services are made, scaled, moved and removed, so that the managers' log tells of many tasks that are no more. */
async function change(managers: readonly LabHost[], image: string, rng: Rng, isOver: () => boolean): Promise<number> {
  let changes = 0
  for (let i = 0; !isOver(); i++) {
    const h = managers[i % managers.length]!
    const name = `s${intBetween(rng, 0, 3)}`
    const scale = `${intBetween(rng, 0, 4)}`
    const ways = [
      [
        'create',
        '-d',
        '--no-resolve-image',
        '--network',
        'net',
        '--stop-grace-period',
        '10ms',
        '--name',
        name,
        '--replicas',
        scale,
        image,
      ],
      ['update', '-d', '--no-resolve-image', '--replicas', scale, name],
      ['update', '-d', '--no-resolve-image', '--force', name],
      ['rm', name],
    ]
    // Without a leader, and where the service is there already or not yet, nothing happens.
    await ok(h, 'service', ...ways[intBetween(rng, 0, 3)]!).then(
      () => changes++,
      () => {},
    )
    await fill(h).catch(() => {})
  }
  return changes
}

async function disturb(l: Lab, managers: readonly LabHost[], rng: Rng): Promise<string> {
  const first = intBetween(rng, 0, managers.length - 1)
  const [a, ...others] = [...managers.slice(first), ...managers.slice(0, first)] as [LabHost, ...LabHost[]]
  const kind = intBetween(rng, 0, 4)
  // Mostly short ones: agents come back at once then, to a manager that has just started.
  const pauseMs = rng.random() ** 4 * (kind <= 1 && others.length === 0 ? LEADERLESS_MS : LONGEST_MS)
  if (kind <= 1) {
    const killed = [a, ...others.slice(0, kind)]
    for (const h of killed) await l.killDaemon(h)
    await clock.sleep(pauseMs)
    await Promise.all(killed.map((h) => l.startDaemon(h)))
    return `${killed.length} killed`
  }
  if (kind === 4) {
    const worker = l.plan.hosts.find((h) => h.role !== 'manager')!
    await l.killDaemon(worker)
    await clock.sleep(pauseMs)
    await l.startDaemon(worker)
    return 'a worker killed'
  }
  if (kind === 2) {
    const pid = l.daemonPid(a)
    process.kill(pid, 'SIGSTOP')
    await clock.sleep(pauseMs)
    process.kill(pid, 'SIGCONT')
    return 'stopped'
  }
  // The only manager loses its workers, one of several the other managers.
  for (const h of others.length > 0 ? others : l.plan.hosts.filter((x) => x !== a)) await l.partition(a, h)
  await clock.sleep(pauseMs)
  await l.heal()
  return 'cut off'
}

/** Returns what was touched. */
async function part(count: number): Promise<string[]> {
  const rng = seededRng(seed)
  const l = await lab('sun', '10.92.86', count, 2)
  const stops: (() => void)[] = []
  try {
    const { hosts } = l.plan
    const managers = hosts.filter((h) => h.role === 'manager')
    await swarm(l)
    const image = await webImage(l, hosts[0]!)
    for (const h of hosts) await ok(h, 'pull', '-q', image)
    await ok(hosts[0]!, 'network', 'create', '-d', 'overlay', 'net')
    const options = ['-d', '--no-resolve-image', '--network', 'net', '--replicas', `${STEADY}`]
    await ok(hosts[0]!, 'service', 'create', '--name', 'steady', ...options, image)
    await running(hosts[0]!, 'steady', STEADY, 120)
    await ok(hosts[0]!, 'service', 'create', '--name', 'fill', '-d', '--no-resolve-image', '--replicas', '0', image)
    const before = await steady(hosts)
    const starts = new Set<string>()
    for (const h of hosts) if (h.role !== 'manager') stops.push(follow(h, starts))
    const end = clock.monotonic() + (minutes / PARTS.length) * 60_000
    const changing = change(managers, image, rng, () => clock.monotonic() > end)
    const faults: Record<string, number> = {}
    while (clock.monotonic() < end) {
      const kind = await disturb(l, managers, rng)
      faults[kind] = (faults[kind] ?? 0) + 1
      await until('all nodes are ready again', 120, async () =>
        (await nodes(managers[0]!)).every((n) => n.Status.State === 'ready'),
      )
      await clock.sleep(rng.random() * 2000)
    }
    const changes = await changing
    await running(hosts[0]!, 'steady', STEADY, 60)
    const after = await steady(hosts)
    if (changes === 0 || starts.size === 0) throw new Error('no service was changed, so this run shows nothing')
    console.log(
      `${count} managers: ${JSON.stringify(faults)}, ${changes} changes of services, ${starts.size} containers started on workers`,
    )
    return [
      ...before.filter((c) => !after.includes(c)).map((c) => `gone or changed: ${c}`),
      ...after.filter((c) => !before.includes(c)).map((c) => `new: ${c}`),
      ...again(starts),
    ]
  } finally {
    for (const stop of stops) stop()
    await l.down()
  }
}

/** How many managers each part has. */
const PARTS = [1, 3]
console.log(`seed ${seed}, ${minutes} minutes`)
const wrong: string[] = []
for (const count of PARTS) wrong.push(...(await part(count)))
for (const line of wrong.slice(0, 40)) console.log(line)
console.log(`${wrong.length} containers were touched that nobody had changed`)
process.exitCode = wrong.length === 0 ? 0 : 1
