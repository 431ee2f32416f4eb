import { runningDeployment } from '../../../../../src/manager/deploys/stacks/steps.js'
import { Checkout } from '../../operator/checkout.js'
import type { CommandResult } from '../../operator/contract.js'
import { runStep } from '../../run.js'
import type { Simulation } from '../../simulation.js'
import { hasVolume, isGood, type Kind, type LeaderChange, type Plan, type Release } from './plan.js'
import { DATABASE_IMAGE, NGINX_IMAGE, Programs, STACK } from './programs.js'
import { type Cell, failuresOf, ROLLBACK_MS, SAMPLE_MS } from './rules.js'
import { DOMAIN, Visitors } from './visitors.js'

/** How long a deploy may take, and how long its cell is observed at most. */
const DEPLOY_MS = 100_000
/** A cell ends early once the right release has answered all requests for this long, */
const SETTLED_MS = 15_000
/** and the deploy has ended at least this long ago. Requests also get this long after the cell's end. */
const LATE_MS = 5000
/** How long a good release serves before the next one is deployed. */
const BETWEEN_MS = 8000
/** How long the daemon of a leader that has crashed is down. */
const CRASH_MS = 3000
/** What a change of leader may add to each limit: the election, new sessions, and the requests that are repeated. */
const LEADER_CHANGE_MS = 20_000

/** A project in one of the layouts, with its visitors. */
export class Site {
  readonly #checkout: Checkout
  readonly #programs: Programs
  #visitors!: Visitors
  /** The number of the last release, and of the last good one. */
  #release = 0
  #goodRelease = 0
  /** What the last `shoal deploy` has printed. */
  #output = ''

  constructor(
    private readonly sim: Simulation,
    private readonly plan: Plan,
  ) {
    this.#programs = new Programs(sim)
    this.#checkout = new Checkout(sim, STACK, filesOf(plan))
  }

  async create(): Promise<void> {
    await this.#checkout.succeed('gateway enable')
    await this.#checkout.succeed(`protect --domain web=${DOMAIN}:80${this.plan.layout === 'sized' ? ' --size 1G' : ''}`)
    this.#visitors = new Visitors(this.sim)
    await this.deployGoodRelease()
  }

  /** @throws unless it serves afterwards */
  async deployGoodRelease(): Promise<void> {
    const { status } = await this.#deploy('good', DEPLOY_MS)
    if (status !== 0) throw new Error(`the deploy of a good release has ended with ${status}\n${this.#output}`)
    this.#goodRelease = this.#release
    await this.sim.until('a good release serves', () => this.#visitors.isServedBy(this.#release, BETWEEN_MS), 60_000)
  }

  /** Deploys a release over a good one, and observes its visitors. */
  async measure({ kind, leaderChange }: Release): Promise<Cell> {
    const { sim } = this
    const { time, clock } = sim
    const visitors = this.#visitors
    const oldRelease = this.#goodRelease
    const release = this.#release + 1
    const extraMs = leaderChange ? LEADER_CHANGE_MS : 0
    const cronRequests = this.#programs.cronRequests
    visitors.visits = []
    const beganMs = time.now
    let deployedMs = Infinity
    const deployed = this.#deploy(kind, DEPLOY_MS + extraMs).finally(() => {
      deployedMs = time.now
    })
    let isLeaderChanging = leaderChange !== undefined
    if (leaderChange)
      void this.#changeLeader(leaderChange, () => deployedMs < Infinity).then(() => {
        isLeaderChanging = false
      })

    const deadlineMs = (): number => {
      const visits = visitors.visits.filter(({ endedMs }) => endedMs)
      const failedMs = kind === 'post-500' ? failuresOf({ kind, release, visits })[0]?.sentMs : undefined
      return Math.max(beganMs + DEPLOY_MS, (failedMs ?? 0) + ROLLBACK_MS + SAMPLE_MS) + extraMs
    }
    const isSettled = (): boolean =>
      !isLeaderChanging &&
      time.now > deployedMs + LATE_MS &&
      visitors.isServedBy(isGood(kind) ? release : oldRelease, SETTLED_MS)
    while (time.now < deadlineMs() && !isSettled()) await clock.sleep(1000)

    const visits = [...visitors.visits]
    const endMs = time.now
    const { status } = await deployed
    while (time.now < endMs + LATE_MS && visits.some(({ endedMs }) => !endedMs)) await clock.sleep(100)
    if (isGood(kind)) this.#goodRelease = release
    return {
      layout: this.plan.layout,
      isHeld: hasVolume(this.plan),
      kind,
      release,
      oldRelease,
      status: status > 128 ? null : status,
      output: this.#output,
      visits,
      endMs,
      cronRequests: this.#programs.cronRequests - cronRequests,
      extraMs,
    }
  }

  async #deploy(kind: Kind, limitMs: number): Promise<CommandResult> {
    this.#checkout.write({ release: `${++this.#release} ${kind}` })
    this.sim.log(`release ${this.#release}: ${kind}`)
    const command = this.#checkout.start('deploy')
    using _timer = this.sim.clock.after(limitMs, () => command.kill())
    const result = await command.ended
    this.#output = result.stdout + result.stderr
    this.sim.log(`the deploy has ended with ${result.status}:\n${this.#output}`)
    return result
  }

  async #changeLeader({ cause, afterMs }: LeaderChange, hasEnded: () => boolean): Promise<void> {
    const { sim } = this
    await sim.until('the deployment has begun', () => runningDeployment(sim.view(), STACK) || hasEnded())
    await sim.clock.sleep(afterMs)
    sim.log(`change of leader: ${cause} of ${sim.leader()!.name}`)
    if (cause === 'transfer') await runStep(sim, { name: 'election' })
    else await sim.leader()!.killDaemon(CRASH_MS)
    await sim.until('all nodes are connected', () => sim.leader() && sim.hosts.every((host) => host.isConnected))
  }
}

/** Returns the project's files, without the one that names its release. Its migration never changes. */
function filesOf(plan: Plan): Record<string, string> {
  const { layout, extras } = plan
  const hasDatabase = extras.includes('database')
  const code = { build: '.', restart: 'unless-stopped', ...(hasDatabase && { depends_on: ['db'] }) }
  const shop = {
    ...code,
    ...(extras.includes('health-check') && { healthcheck: { test: ['CMD', '/app/server', 'ping'] } }),
    ...(layout === 'two' && { deploy: { replicas: 2 } }),
    ...(hasVolume(plan) && { volumes: ['uploads:/uploads'] }),
  }
  const nginx = {
    image: NGINX_IMAGE,
    restart: 'unless-stopped',
    depends_on: ['app'],
    volumes: [
      './nginx.conf:/etc/nginx/nginx.conf:ro',
      ...(extras.includes('assets') ? ['./release:/srv/release:ro'] : []),
    ],
  }
  const services = {
    ...(layout === 'proxy' ? { app: shop, web: nginx } : { web: shop }),
    ...(extras.includes('worker') && { worker: { ...code, command: ['/app/server', 'work'] } }),
    ...(hasDatabase && {
      db: { image: DATABASE_IMAGE, restart: 'unless-stopped', volumes: ['db:/var/lib/postgresql'] },
    }),
  }
  const volumes = { ...(hasVolume(plan) && { uploads: {} }), ...(hasDatabase && { db: {} }) }
  return {
    'compose.yaml': JSON.stringify({ services, volumes }),
    Dockerfile: 'FROM scratch\nCOPY . /app\nEXPOSE 80\nCMD ["/app/server"]\n',
    'db/migrations/0001_init.sql': 'CREATE TABLE orders (id integer PRIMARY KEY, item text NOT NULL);\n',
    ...(layout === 'proxy' && { 'nginx.conf': 'http { server { location / { proxy_pass http://app; } } }\n' }),
  }
}
