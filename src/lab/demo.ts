import { Agent, get } from 'node:http'
import { text } from 'node:stream/consumers'
import type { NodeJson } from '../common/api/node.js'
import type { ServiceJson } from '../common/api/service.js'
import type { TaskJson } from '../common/api/task.js'
import { systemClock as clock } from '../common/clock.js'
import { ShoalError } from '../common/errors.js'
import { call } from './api-client.js'
import { onPath, SHOALD, shoalCommand } from './binaries.js'
import type { Contexts } from './commands.js'
import { FailoverDemo } from './demo-failover.js'
import { DEMO_DOMAIN, showHttps } from './demo-https.js'
import { loadWebImage } from './images.js'
import { Lab } from './lab.js'
import { httpUrl, type LabHost, type LabPlan, labSocket, numberedHosts, planSpec } from './plan.js'
import { ProbeClient } from './probe-client.js'
import { lastLines } from './processes.js'
import { firstFreePort } from './publish.js'
import { formSwarm, waitForSwarm } from './swarm.js'
import { listenText } from './values.js'
import { until as waitUntil } from './wait.js'
import { WEB_IMAGE } from './web-image.js'

const PORT = 8080
/** The first port that is tried on the machine. The labs of the manual publish 8080, and can run at the same time. */
const MACHINE_PORT = 8090
const MACHINE_PORT_COUNT = 100
/** How much of each daemon's log a failure prints. A stack trace has to fit. */
const LOG_LINES = 25

/** Options of `shoal lab demo`. */
export interface DemoOptions {
  readonly name: string
  /** The first three bytes of the hosts' network. */
  readonly subnet: string
  readonly ipv6Only?: boolean
  /** Whether the lab is removed after the last step. Otherwise the cluster runs until SIGINT or SIGTERM. */
  readonly once: boolean
  /** Starts a dashboard for the engine with that socket, which runs until the process ends. Resolves with its link. */
  readonly serveDashboard: (socket: string) => Promise<string>
  readonly contexts: Contexts
}

type Print = (line: string) => void

/** The plan of `lab up --swarm`, with the page's port published on a free one of the machine. */
export async function demoPlan({
  name,
  subnet,
  ipv6Only,
}: Pick<DemoOptions, 'name' | 'subnet' | 'ipv6Only'>): Promise<LabPlan> {
  const page = await firstFreePort({ address: '127.0.0.1', port: MACHINE_PORT, labPort: PORT }, MACHINE_PORT_COUNT)
  const hosts = numberedHosts({ managers: 3, workers: 2 })
  return planSpec({ name, subnet, ipv6Only, hosts, isolated: true, swarm: true, publish: [page] })
}

/**
 * Shows the cluster at work: five hosts, three of them managers, run a web service and lose a manager and a worker.
 * Resolves to whether every step succeeded.
 */
export async function demo(options: DemoOptions, print: Print): Promise<boolean> {
  const begun = clock.monotonic()
  const steps = new Steps(print)
  const stopped = new Promise<true>((resolve) => {
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.once(signal, () => resolve(true))
  })
  const { name, contexts } = options
  const lab = steps.run('lab: five hosts on a switch, a registry beside them', async () => {
    if (!options.once) contexts.check(name, labSocket(name))
    const initial = { plan: await demoPlan(options), engine: { path: SHOALD, flags: [] } }
    return Lab.create(initial, clock, (line) => print(`    ${line}`))
  })
  const job = lab.then((l) => new Demo(l, steps, print).run(options))
  const takeDown = async (): Promise<void> => {
    print('\ntaking the lab down')
    // A lab that is still being created fails when its parts are removed, and then removes itself. After a `lab down`,
    // another lab may have the name.
    const found = Lab.find(name, clock)
    if (found?.record.creator?.pid === process.pid) await found.down()
    await lab.then((l) => l.down()).catch(() => {})
    if (!Lab.find(name, clock)) contexts.remove(name, labSocket(name))
  }
  try {
    if (await Promise.race([job, stopped])) {
      await takeDown()
      return false
    }
  } catch (e) {
    print(`\nstep ${steps.count} failed: ${ShoalError.from(e).message}`)
    // If the lab was not created there is nothing to remove. One of the same name belongs to another demo.
    const created = await lab.catch(() => null)
    if (!created) return false
    for (const host of created.plan.hosts)
      print(
        `    ${host.name} (daemon ${created.isUp(host) ? 'running' : 'not running'}): ${lastLines(host.log, LOG_LINES)}`,
      )
    if (!process.env.SHOAL_KEEP_LAB) await takeDown()
    return false
  }
  print(`\nAll ${steps.count} steps succeeded in ${((clock.monotonic() - begun) / 1000).toFixed(1)} s.`)
  if (!options.once) {
    print('Ctrl-C takes the lab down.')
    const alive = setInterval(() => {}, 2 ** 30)
    await stopped
    clearInterval(alive)
  }
  await takeDown()
  return true
}

class Steps {
  count = 0
  constructor(private readonly print: Print) {}

  async run<T>(title: string, fn: () => Promise<T>): Promise<T> {
    this.count++
    const begun = clock.monotonic()
    this.print(`\n[${this.count}] ${title}`)
    const value = await fn()
    this.print(`    done in ${seconds(begun)}`)
    return value
  }
}

const seconds = (begun: number): string => `${((clock.monotonic() - begun) / 1000).toFixed(2)} s`

class Demo {
  readonly #hosts: readonly LabHost[]
  readonly #m1: LabHost
  readonly #image: string
  readonly #client: ProbeClient

  constructor(
    private readonly lab: Lab,
    private readonly steps: Steps,
    private readonly print: Print,
  ) {
    this.#hosts = lab.plan.hosts
    this.#m1 = lab.host('m1')
    this.#image = `${lab.plan.registry}/web:1`
    this.#client = new ProbeClient(lab.plan.switchNetns)
  }

  async run({ once, serveDashboard, contexts }: DemoOptions): Promise<void> {
    try {
      await this.steps.run(
        `image: a web page and its server, loaded as ${WEB_IMAGE} and pushed as ${this.#image}`,
        () => this.#push(),
      )
      await this.steps.run('swarm: m1 makes it, m2 m3 join as managers, w1 w2 as workers', () => this.#swarm())
      const { name } = this.lab.plan
      const context = once ? null : contexts.create(name, labSocket(name))
      const link = once ? null : await serveDashboard(this.#m1.socket)
      if (link) this.print(`\nWatch the next steps in the dashboard: ${link}`)
      const first = await this.steps.run(
        `service: web, 4 tasks on the overlay network "front", published on port ${PORT}`,
        () => this.#service(),
      )
      await this.steps.run('page: fetched from all five hosts, and from this machine', () => this.#page())
      await this.steps.run(`https: the managers serve ${DEMO_DOMAIN}, with a certificate of the internal CA`, () =>
        showHttps(this.lab, this.print),
      )
      const scaled = await this.steps.run('scale: web to 10', () => this.#scale(first))
      const leader = this.lab.host(await this.#leader(this.#m1))
      const alive = this.#hosts.filter((h) => h !== leader)
      const apiHost = alive.find((h) => h.role === 'manager')!
      this.#client.startProbing(
        alive.map((h) => httpUrl(h, PORT)),
        { pauseMs: 20, timeoutMs: 2000 },
      )
      await this.steps.run(`leader: ${leader.name} is switched off while a client keeps fetching the page`, () =>
        this.#killLeader(leader, apiHost, scaled),
      )
      const failover = new FailoverDemo(this.lab, this.#client, this.print)
      const home = await this.steps.run(
        'volumes: the service "files" writes to "db" and "uploads", a group with a standby',
        () => failover.create(apiHost, this.#image),
      )
      const worker = home ?? this.lab.host('w2')
      await this.steps.run(`worker: ${worker.name} is switched off`, () => this.#killWorker(worker, apiHost))
      if (home)
        await this.steps.run('failover: "shoal volume failover app.group" makes the standby the home of both', () =>
          failover.failOver(apiHost, home),
        )
      await this.steps.run(`recovery: ${leader.name} and ${worker.name} are switched on again`, () =>
        this.#recover([leader, worker], apiHost),
      )
      if (context && link) this.#printNextSteps(context, link)
    } finally {
      await this.#client.stop()
    }
  }

  async #push(): Promise<void> {
    const repository = `${this.lab.plan.registry}/web`
    await loadWebImage(this.#hosts)
    await call(this.#m1.socket, 'POST', `/images/${WEB_IMAGE}/tag?repo=${encodeURIComponent(repository)}&tag=1`)
    await call(this.#m1.socket, 'POST', `/images/${repository}/push?tag=1`, { headers: { 'X-Registry-Auth': 'e30=' } })
    const path = `/distribution/${this.#image}/json`
    const pushed = await call<{ Descriptor: { digest: string } }>(this.lab.host('w1').socket, 'GET', path)
    this.print(`    the registry has ${pushed.Descriptor.digest}`)
  }

  async #swarm(): Promise<void> {
    const { socket } = this.#m1
    await formSwarm(this.lab, this.lab.plan, (line) => this.print(`    ${line}`))
    // Managers only manage and workers work, as operators set it up.
    // A node's own report can change its version between the read and the update.
    await until('the managers are drained', async () => {
      for (const n of (await nodesOf(this.#m1)).filter((x) => x.Spec.Role === 'manager'))
        await call(socket, 'POST', `/nodes/${n.ID}/update?version=${n.Version.Index}`, {
          body: { ...n.Spec, Availability: 'drain' },
        })
      return true
    })
    await this.#showNodes(this.#m1)
  }

  async #service(): Promise<TaskJson[]> {
    await call(this.#m1.socket, 'POST', '/networks/create', { body: { Name: 'front', Driver: 'overlay' } })
    await call(this.#m1.socket, 'POST', '/services/create', {
      body: {
        Name: 'web',
        Labels: { 'shoal.domain': DEMO_DOMAIN },
        TaskTemplate: {
          ContainerSpec: { Image: this.#image, StopGracePeriod: 1e9 },
          Networks: [{ Target: 'front' }],
          RestartPolicy: { Condition: 'any', Delay: 1e9 },
        },
        Mode: { Replicated: { Replicas: 4 } },
        EndpointSpec: { Ports: [{ Protocol: 'tcp', TargetPort: 80, PublishedPort: PORT }] },
      },
    })
    const tasks = await running(this.#m1, 4)
    await this.#showTasks(this.#m1, tasks)
    return tasks
  }

  #fetch(host: LabHost, path = '/'): Promise<string> {
    return this.#client.get(httpUrl(host, PORT, path))
  }

  #waitUntilServed(host: LabHost): Promise<true> {
    return until(`${host.name} serves the page`, async () =>
      (await this.#fetch(host)).includes('It swims') ? true : null,
    )
  }

  /** The page's address on the machine, which has no route to the hosts. */
  get #pageUrl(): string {
    return `http://${listenText(this.lab.plan.publish![0]!)}/`
  }

  #waitUntilPublished(): Promise<true> {
    return until(`${this.#pageUrl} serves the page`, async () =>
      (await fetchPage(this.#pageUrl)).includes('It swims') ? true : null,
    )
  }

  async #page(): Promise<void> {
    for (const h of this.#hosts) {
      await this.#waitUntilServed(h)
      this.print(`    ${h.name} (${h.address}): It swims`)
    }
    await this.#waitUntilPublished()
    this.print(`    ${this.#pageUrl}: It swims`)
    const who = new Set<string>()
    for (let i = 0; i < 40; i++) who.add((await this.#fetch(this.#hosts[i % 5]!, '/cgi-bin/who')).trim())
    this.print(`    40 requests were answered by ${who.size} tasks`)
    if (who.size < 2) throw new ShoalError('internal', 'noSpread', 'all requests went to one task')
  }

  async #scale(before: readonly TaskJson[]): Promise<TaskJson[]> {
    const m2 = this.lab.host('m2')
    await updateService(m2, () => ({ Mode: { Replicated: { Replicas: 10 } } }))
    const tasks = await running(m2, 10)
    await this.#showTasks(m2, tasks)
    mustInclude(tasks, before, 'scaling up replaced tasks that ran')
    return tasks
  }

  async #leader(apiHost: LabHost): Promise<string> {
    return (await nodesOf(apiHost)).find((n) => n.ManagerStatus?.Leader)?.Description.Hostname ?? ''
  }

  async #killLeader(leader: LabHost, apiHost: LabHost, before: readonly TaskJson[]): Promise<void> {
    await until('the client is served', async () => (this.#client.take().requests > 0 ? true : null))
    const off = clock.monotonic()
    await this.lab.kill(leader)
    const next = await until('another manager leads', async () => {
      const name = await this.#leader(apiHost)
      return name !== '' && name !== leader.name ? name : null
    })
    const led = seconds(off)
    await until('a write is accepted', async () => {
      await updateService(apiHost, ({ Labels }) => ({ Labels: { ...Labels, after: 'leader loss' } }))
      return true
    })
    this.print(`    ${next} leads after ${led}; a write was accepted after ${seconds(off)}`)
    await clock.sleep(2000)
    const count = this.#client.take()
    this.print(
      `    the client: ${count.requests} requests, ${count.failures} failed, longest gap ${count.longestGapMs} ms`,
    )
    mustInclude(await running(apiHost, 10), before, 'tasks were restarted because of a leader change')
    this.print('    the same 10 tasks run on')
    if (count.failures > 0)
      throw new ShoalError('internal', 'interrupted', `the page was interrupted: ${count.lastFailure}`)
  }

  async #killWorker(worker: LabHost, apiHost: LabHost): Promise<void> {
    const off = clock.monotonic()
    await this.lab.kill(worker)
    const node = await until(
      `${worker.name} is down`,
      async () =>
        (await nodesOf(apiHost)).find((n) => n.Description.Hostname === worker.name && n.Status.State === 'down') ??
        null,
    )
    this.print(`    ${worker.name} is down after ${seconds(off)}`)
    const tasks = await until('all 10 tasks run elsewhere', async () => {
      const all = await running(apiHost, 10)
      return all.every((t) => t.NodeID !== node.ID) ? all : null
    })
    this.print(`    all 10 run again after ${seconds(off)}`)
    await this.#showTasks(apiHost, tasks)
    await this.#waitUntilServed(apiHost)
  }

  async #recover(hosts: readonly LabHost[], apiHost: LabHost): Promise<void> {
    // The dashboard may have switched one on.
    this.lab.reload()
    await this.lab.resume(hosts)
    await waitForSwarm(this.lab, hosts)
    await this.#waitUntilPublished()
    await this.#showNodes(apiHost)
  }

  async #showNodes(apiHost: LabHost): Promise<void> {
    const nodes = await nodesOf(apiHost)
    for (const n of nodes.sort((a, b) => (a.Description.Hostname < b.Description.Hostname ? -1 : 1))) {
      const manager = n.ManagerStatus ? (n.ManagerStatus.Leader ? 'Leader' : n.ManagerStatus.Reachability) : ''
      const columns = [
        n.Description.Hostname.padEnd(4),
        n.Status.State.padEnd(8),
        n.Spec.Availability.padEnd(7),
        manager,
      ]
      this.print(`    ${columns.join(' ').trimEnd()}`)
    }
  }

  async #showTasks(apiHost: LabHost, tasks: readonly TaskJson[]): Promise<void> {
    const names = new Map((await nodesOf(apiHost)).map((n) => [n.ID, n.Description.Hostname]))
    const byNode = new Map<string, string[]>()
    for (const t of tasks) {
      const node = names.get(t.NodeID!) ?? t.NodeID!
      byNode.set(node, [...(byNode.get(node) ?? []), `web.${t.Slot}`])
    }
    for (const [node, slots] of [...byNode].sort())
      this.print(`    ${node.padEnd(4)} ${slots.sort((a, b) => a.localeCompare(b, 'en', { numeric: true })).join(' ')}`)
  }

  #printNextSteps(context: string, link: string): void {
    const shoal = shoalCommand()
    const docker = onPath('docker') ? 'docker' : shoal
    this.print(`
The cluster stays up, with its page at ${this.#pageUrl}
Go on in another terminal, as root:
    ${shoal} context use ${context}
    ${shoal} node ls
    ${shoal} service ps web
    ${docker} service scale web=20
    ${shoal} lab ls
    ${shoal} lab kill w1

Or open the dashboard: ${link}`)
  }
}

/** Fetches a page from the machine's own network namespace, without a proxy. */
const fetchPage = (url: string): Promise<string> =>
  new Promise((resolve, reject) => {
    const options = { agent: new Agent(), signal: AbortSignal.timeout(5000) }
    get(url, options, (response) => resolve(text(response))).on('error', reject)
  })

const nodesOf = (h: LabHost) => call<NodeJson[]>(h.socket, 'GET', '/nodes', { timeoutMs: 5000 })

/** Waits until the service wants `count` tasks and all of them run. */
async function running(h: LabHost, count: number): Promise<TaskJson[]> {
  const filters = encodeURIComponent(JSON.stringify({ service: { web: true } }))
  return until(`${count} tasks of web run`, async () => {
    const all = await call<TaskJson[]>(h.socket, 'GET', `/tasks?filters=${filters}`, { timeoutMs: 5000 })
    const wanted = all.filter((t) => t.DesiredState === 'running')
    if (wanted.length === count && wanted.every((t) => t.Status.State === 'running')) return wanted
    // Errors are only reported when the time is up, since another task may succeed before.
    const errors = new Set(all.flatMap((t) => t.Status.Err ?? []))
    if (errors.size > 0) throw new Error([...errors].join('; '))
    return null
  })
}

async function updateService(h: LabHost, change: (spec: ServiceJson['Spec']) => object): Promise<void> {
  const service = await call<ServiceJson>(h.socket, 'GET', '/services/web', { timeoutMs: 3000 })
  await call(h.socket, 'POST', `/services/${service.ID}/update?version=${service.Version.Index}`, {
    body: { ...service.Spec, ...change(service.Spec) },
    timeoutMs: 3000,
  })
}

function mustInclude(now: readonly TaskJson[], before: readonly TaskJson[], otherwise: string): void {
  if (!before.every((t) => now.some((x) => x.ID === t.ID))) throw new ShoalError('internal', 'restarted', otherwise)
}

const until = <T>(what: string, attempt: () => Promise<T | null>): Promise<T> => waitUntil(what, clock, attempt)
