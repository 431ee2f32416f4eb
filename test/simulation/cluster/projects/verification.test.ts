// How an update is verified by the pages that visitors use (docs/reference/verification.md).
import test from 'ava'
import { TaskAvailability } from '../../../../src/manager/dispatcher/task-availability.js'
import { holdLimitMs } from '../../../../src/manager/project-policy/index.js'
import type { Behaviour } from '../model/container.js'
import { Gateways } from '../model/gateway-holds.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'

const BASE = 'registry.example.com/python:3'
const CODE = { build: 'app', restart: 'always', deploy: { update_config: { monitor: '1s' } } }
const WITH_UPLOADS = { ...CODE, volumes: ['uploads:/uploads'] }
const RELEASES: Readonly<Record<string, Behaviour>> = {
  cart: { pages: { '/cart': 500 } },
  root: { pages: { '/': 500 } },
  silent: { pages: { '/': null, '/cart': null } },
  closed: { listenMs: Number.POSITIVE_INFINITY },
  maintenance: { checkStatus: 503 },
  'healthy-cart': { hasHealthCheck: true, pages: { '/cart': 500 } },
  cron: { pages: { '/cron': 500 } },
  asset: { html: { '/cart': '<script src="/app.js"></script>' }, pages: { '/app.js': 404 } },
  slow: { listenMs: 30_000 },
  slower: { listenMs: 80_000 },
}

/** The project "shop". The file /app/code of its image names the release. */
class Shop extends Checkout {
  /** The sets of releases of `web` that have got new requests, in their order, such as "1" and "1+2". */
  readonly served: string[] = []

  constructor(readonly cluster: Simulation) {
    super(cluster, 'shop', { 'app/code': '1', 'app/Dockerfile': `FROM ${BASE}\nCOPY . /app`, 'app/migrations/1': 'a' })
    cluster.registry.publish(BASE)
    cluster.programs.push(({ files }) => ({ listenMs: 1000, ...RELEASES[files.read('/app/code') ?? ''] }))
    const Pages = [{ Path: '/cart', Requests: 10 }]
    const Paths = [...Pages, { Path: '/cron', Requests: 50 }]
    cluster.state(Gateways).visitedPaths.push({ Route: 'shop.internal', Paths, ApiPaths: [], Pages })
  }

  async create(web: object, others = {}): Promise<this> {
    const volumes = 'volumes' in web ? { uploads: {} } : undefined
    this.write({ 'compose.yaml': JSON.stringify({ name: 'shop', services: { web, ...others }, volumes }) })
    for (const line of ['gateway enable', 'protect --domain web=shop.internal:80', 'deploy']) await this.succeed(line)
    return this
  }

  /** Returns the releases whose tasks the gateways send new requests to. */
  serving(): string {
    const availability = new TaskAvailability(() => false)
    const tasks = this.cluster.view().tasksOfService(this.cluster.service('shop_web')!.id)
    for (const task of tasks) availability.updateTask(task.id, task)
    const containers = this.cluster.containers('shop_web')
    const ready = containers.filter(({ task }) => availability.availabilityOf(task.id) === 'ready')
    return [...new Set(ready.map(({ files }) => files.read('/app/code')))].sort().join('+')
  }

  /** Runs a command on a release, and records who serves meanwhile. */
  async release(code: string, line = 'deploy'): Promise<{ status: number | null; output: string; seconds: number }> {
    this.write({ 'app/code': code })
    this.served.length = 0
    const beganMs = this.cluster.time.now
    const { ended } = this.start(line)
    const note = (): void => {
      if (this.served.at(-1) !== this.serving()) this.served.push(this.serving())
    }
    note()
    const timer = this.cluster.clock.every(200, note)
    const { status, stdout, stderr } = await ended
    timer.cancel()
    note()
    return { status, output: stdout + stderr, seconds: (this.cluster.time.now - beganMs) / 1000 }
  }
}

test.serial('a release that does not answer as the running one reaches no visitor, and each wait ends', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create(CODE)
    for (const [code, cause] of [
      ['cart', /a page of shop.internal that visitors use has failed: status 500\n {2}shop.internal\/cart: status 500/],
      ['healthy-cart', /shop.internal\/cart: status 500/],
      ['asset', /its script \/app.js is answered with status 404/],
      ['silent', /shop.internal\/ has failed: no response within \d+ s after 45s/],
      ['closed', /shop.internal\/ has failed: no connection after 45s/],
    ] as const) {
      const { status, output, seconds } = await shop.release(code)
      t.deepEqual([status, shop.served], [1, ['1']], output)
      t.regex(output, cause)
      t.true(seconds < 60, `${code}: ${seconds} s`)
      t.notRegex(sim.view().list('deployment').at(-1)!.error, /\/cart/, 'alerts quote the error')
    }
    const { status, output } = await shop.release('cron')
    t.deepEqual([status, shop.served], [0, ['1', 'cron']], output)
    t.deepEqual([(await shop.release('cron', 'stack rollback shop')).status, shop.served], [0, ['cron', '1']])
  }),
)

test.serial('a start may take three times as long as the last one, the start period, or the --wait-timeout', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create(CODE)
    t.is((await shop.release('slower')).status, 1)
    t.is((await shop.release('slow')).status, 0)
    t.deepEqual([(await shop.release('slower')).status, shop.served], [0, ['slow', 'slower']])
    await shop.release('2')
    t.is((await shop.release('slower', 'deploy --wait-timeout 120')).status, 0)
    await shop.release('3')
    await shop.create({ ...CODE, healthcheck: { test: 'true', start_period: '2m' } })
    t.is((await shop.release('slower')).status, 0)
  }),
)

test.serial('a service that has to stop first is held through the verdict and the rollback', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create(WITH_UPLOADS)
    const limitsMs: number[] = []
    sim.containerStarted.on(() => limitsMs.push(holdLimitMs(sim.view(), sim.service('shop_web')!)))
    const isHeldAtStop: boolean[] = []
    sim.containers('shop_web')[0]!.exited.on(() => {
      isHeldAtStop.push(
        sim
          .state(Gateways)
          .byHost.values()
          .every((gateway) => gateway.stats().some(({ hold }) => hold?.id)),
      )
    })
    const { status, output, seconds } = await shop.release('silent')
    t.deepEqual(isHeldAtStop, [true], 'the gateway has the hold before the old task stops')
    t.deepEqual([status, shop.served], [1, ['1', '', '1']], output)
    t.true(Math.min(...limitsMs) > seconds * 1000)
  }),
)

test.serial('after a migration without an undo, only / rolls back, and another page fails the deploy', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create(WITH_UPLOADS)
    shop.write({ 'app/migrations/2': 'b' })
    const root = await shop.release('root')
    t.regex(root.output, /This release may migrate the data, since \S*migrations\/2 is new.*\n.*\n.*--size/)
    t.deepEqual([root.status, shop.served], [1, ['1', '', '1']], root.output)
    shop.write({ 'app/migrations/3': 'c' })
    const cart = await shop.release('cart')
    t.deepEqual([cart.status, shop.serving()], [1, 'cart'], cart.output)
    t.regex(cart.output, /nothing is rolled back, since the release may have migrated the data/)
    t.deepEqual([(await shop.release('healthy-cart')).status, shop.serving()], [0, 'healthy-cart'], 'it failed before')
    shop.write({ 'app/migrations/4': 'd' })
    const starting = await shop.release('maintenance')
    t.regex(starting.output, /status 503 after 15 minutes.*nothing is stopped or rolled back/s)
    await sim.clock.sleep(2000)
    t.deepEqual([starting.status, shop.serving()], [1, 'maintenance'])
  }),
)

test.serial('new files of a server in front of code with migration files are no migration', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = new Shop(sim)
    shop.write({ 'public/app.css': 'a' })
    const nginx = { image: BASE, restart: 'always', depends_on: ['web'], volumes: ['./public:/public:ro'] }
    await shop.create(WITH_UPLOADS, { nginx })
    shop.write({ 'public/app.css': 'b' })
    const { status, output } = await shop.release('cart')
    t.deepEqual([status, shop.served], [1, ['1', '', '1']], output)
    t.notRegex(output, /may migrate/)
  }),
)

test.serial('with --no-rollback, failed pages go live, and a task that does not listen gets no visitors', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create(CODE)
    for (const [code, expected] of [
      ['closed', '1'],
      ['cart', 'cart'],
      ['maintenance', 'maintenance'],
    ] as const) {
      const { status, output } = await shop.release(code, 'deploy --no-rollback')
      await sim.clock.sleep(20_000)
      t.deepEqual([status, shop.serving()], [1, expected], output)
    }
    t.deepEqual([(await shop.release('2')).status, shop.serving()], [0, '2'])
  }),
)

test.serial('an order of its own, or a node without the memory, keeps a service stop-first', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create({ ...CODE, deploy: { update_config: { order: 'stop-first' } } })
    t.deepEqual([(await shop.release('2')).status, shop.served], [0, ['1', '', '2']])
    const [node] = sim.view().list('node')
    const memory = String(Math.round(Number(node!.description!.resources!.memoryBytes) * 0.6))
    await shop.create({ ...CODE, deploy: { resources: { reservations: { memory } } } })
    const { status, output } = await shop.release('3')
    t.deepEqual([status, shop.served], [0, ['2', '', '3']], output)
    t.regex(output, /Stop each task of shop_web before its successor starts, since a second one needs .* of memory/)
  }),
)

test.serial('a deploy that takes over from another judges the task that the first has left', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create(WITH_UPLOADS)
    shop.write({ 'app/code': 'cart' })
    const first = shop.start('deploy')
    const isJudged = (): boolean =>
      sim
        .view()
        .list('task')
        .some((task) => task.verification?.message.includes('500'))
    await sim.until('the cart has failed', isJudged, 60_000)
    const { status, output } = await shop.release('cart')
    await first.ended
    t.deepEqual([status, shop.served], [1, ['', '1']], output)
  }),
)

test.serial('a cutover is undone if a page fails that production had', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create(WITH_UPLOADS)
    for (const line of ['protect --size 256M --rehearse', 'deploy']) await shop.succeed(line)
    const { status, output } = await shop.release('cart', 'deploy --skip-copy')
    t.deepEqual([status, shop.serving()], [1, '1'], output)
    t.regex(output, /shop.internal\/cart: status 500/)
  }),
)

test.serial('code in a writable path is judged too, and its files are rolled back', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create({ image: BASE, restart: 'always', volumes: ['./app:/app'] })
    const { status, output } = await shop.release('cart')
    t.deepEqual([status, shop.serving(), shop.served.includes('cart')], [1, '1', false], output)
    t.deepEqual([(await shop.release('2')).status, shop.serving()], [0, '2'])
  }),
)

test.serial('a cancel lets no task serve whose page has failed', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create(CODE)
    shop.write({ 'app/code': 'cart' })
    const deploy = shop.start('deploy')
    const hasFailed = (): boolean =>
      sim
        .view()
        .list('task')
        .some((task) => task.verification?.hasFailedPage)
    await sim.until('the cart has failed', hasFailed, 60_000)
    await shop.succeed('stack cancel shop')
    await deploy.ended
    await sim.clock.sleep(60_000)
    t.is(shop.serving(), '1')
    t.deepEqual([(await shop.release('2')).status, shop.served], [0, ['1', '2']])
  }),
)

test.serial('a deploy warns if the running release is too slow to answer all pages', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create(CODE)
    const Pages = ['/a', '/b', '/c'].map((Path) => ({ Path, Requests: 5 }))
    sim.state(Gateways).visitedPaths.push({ Route: 'shop.internal', Paths: [], ApiPaths: [], Pages })
    Object.assign(sim.containers('shop_web')[0]!.behaviour, { responseMs: 8000 })
    const { status, output } = await shop.release('2')
    t.is(status, 0, output)
    t.regex(output, /not all pages of shop.internal were verified/)
  }),
)
