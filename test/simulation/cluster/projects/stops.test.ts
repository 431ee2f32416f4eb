// The order in which operations stop a project, what they wait for, and what they hold meanwhile.
import test from 'ava'
import { CutoverState, JobResult } from '#proto'
import { isReady } from '../../../../src/manager/objects/index.js'
import { activeCutover } from '../../../../src/manager/project-policy/index.js'
import type { Behaviour } from '../model/container.js'
import { Gateways } from '../model/gateway-holds.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { ONE_OFF_COMMAND, publishImages } from './containers.js'
import { composeFile, type Project, type ServiceDefinition } from './project.js'

const DOMAIN = 'shop.internal'
const web = { env: true, dependsOn: 'db', more: { deploy: { labels: { 'shoal.domain': `${DOMAIN}:80` } } } }
const worker = { env: true, dependsOn: 'db', more: { stop_grace_period: '5m' } }
const db = { mounts: ['db:/db'] }
const invoices = { kind: 'scheduled job', mounts: ['db:/db'], more: { restart: 'no' } } as const

/** A deployed project, with a record of what its containers and its gateway do. */
class Shop extends Checkout {
  readonly events: string[] = []
  readonly behaviours: Record<string, Behaviour> = { worker: { stopMs: 20_000 }, web: { stopMs: 3000 } }
  #version = 0

  constructor(private readonly simulation: Simulation) {
    super(simulation, 'shop')
    publishImages(simulation)
    simulation.programs.push(({ service }) => this.behaviours[service.replace(/^shop.*_/, '')])
  }

  async create(services: Project['services'], protection = '--size 1G --no-rehearse'): Promise<void> {
    this.release(services)
    for (const line of ['gateway enable', `protect ${protection}`, 'deploy']) await this.succeed(line)
    const { simulation: sim, events } = this
    let before = this.#state()
    sim.clock.every(100, () => {
      const now = this.#state()
      for (const [id, name] of before) if (!now.has(id)) events.push(`-${name}`)
      for (const [id, name] of now) if (!before.has(id)) events.push(`+${name}`)
      before = now
    })
  }

  release(services: Project['services']): void {
    this.write({ 'compose.yaml': composeFile({ name: 'shop', services }), '.env': `VERSION=${++this.#version}` })
  }

  /** The running containers by their tasks, and the domain while it is open. */
  #state(): Map<string, string> {
    const { simulation: sim } = this
    const own = sim.containers().filter(({ service }) => service.startsWith('shop_'))
    const isOpen = sim.state(Gateways).openDomains.get(sim.hosts[0]!)?.has(DOMAIN)
    return new Map([
      ...own.map(({ task, service }) => [task.id, service.slice('shop_'.length)] as const),
      ...(isOpen ? [['routes', 'routes'] as const] : []),
    ])
  }

  /** Returns what has ended since the last call. */
  takeStops(): string {
    return this.events
      .splice(0)
      .flatMap((event) => (event.startsWith('-') ? event.slice(1) : []))
      .join(' ')
  }

  async beginRun(): Promise<void> {
    await this.succeed('service restart --detach shop_invoices')
    await this.simulation.until('the job runs', () => this.simulation.containers('shop_invoices').length > 0, 60_000)
  }

  get lastRun(): JobResult | undefined {
    return this.simulation.view().byName('service', 'shop_invoices')!.jobStatus!.runs.at(-1)?.result
  }
}

test.serial('a cutover, a deploy and a move stop workers first, and the database after its clients', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const shop = new Shop(sim)
    const shared = { mounts: ['files:/files'] }
    const services = { db: { ...db, env: true }, web: { ...web, ...shared }, worker: { ...worker, ...shared } }
    await shop.create(services)
    shop.release(services)
    t.regex(await shop.succeed('deploy --rehearse'), /Stopping shop_worker, while the other services still run/)
    t.is(shop.takeStops(), 'worker routes web db')

    shop.release(services)
    await shop.succeed('deploy')
    t.deepEqual(shop.events.slice(0, 4), ['-worker', '-web', '-db', '+db'])
    t.is(shop.takeStops(), 'worker web db')

    const target = sim.containers('shop_db')[0]!.host.name === 'm1' ? 'w1' : 'm1'
    await shop.succeed(`volume move shop_data.group ${target}`)
    t.is(shop.takeStops(), 'worker web db')
  }),
)

test.serial('a restore closes the whole project, also without a size and while a gateway is down', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const shop = new Shop(sim)
    const onManager = (service: ServiceDefinition): ServiceDefinition => ({
      ...service,
      more: {
        ...service.more,
        deploy: { ...(service.more?.deploy as object), placement: { constraints: ['node.role==manager'] } },
      },
    })
    shop.behaviours.db = { startMs: 3000 }
    await shop.create({ db: onManager(db), web: onManager(web), worker: onManager(worker) }, '--no-rehearse')
    await shop.succeed('gateway enable --constraint node.platform.os==linux')
    await shop.succeed('backup target add main /mnt/backups')
    await shop.succeed('backup run shop_db')
    await sim.clock.sleep(10_000)
    void sim.hosts[1]!.powerOff(3_600_000)
    shop.events.length = 0
    await shop.succeed('volume restore --force shop_db')
    await sim.clock.sleep(2000)
    t.regex(shop.events.join(' '), /^-worker -web -db -routes \+db (\+web \+worker|\+worker \+web) \+routes$/)
  }),
)

const POSTGRES = 'registry.example.com/postgres:17'
const REDIS = 'registry.example.com/redis:8'
const STORES = { db: { ...db, more: { image: POSTGRES } }, redis: { mounts: ['redis:/data'], more: { image: REDIS } } }

/** Returns a deployed shop with PostgreSQL, Redis and a worker. */
async function shopWithStores(sim: Simulation, protection?: string): Promise<Shop> {
  const shop = new Shop(sim)
  for (const image of [POSTGRES, REDIS]) sim.registry.publish(image)
  shop.behaviours.db = { listenMs: 0 }
  shop.behaviours.redis = { listenMs: 0, onSave: () => shop.events.push('save') > 0 }
  await shop.create({ ...STORES, web, worker }, protection)
  return shop
}

/** Gives the tasks of a service in production another behaviour in the second release. */
function inSecondRelease(sim: Simulation, name: string, behaviour: Behaviour): void {
  sim.programs.push(({ service, env }) => (service === name && env.includes('VERSION=2') ? behaviour : undefined))
}

test.serial('the data stores keep running in a cutover unless it is undone, and the worker starts after it', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await shopWithStores(sim)
    const release = (): void => shop.release({ ...STORES, web, worker })
    inSecondRelease(sim, 'shop_web', { runMs: 1000, exitCode: 1 })
    release()
    t.regex((await shop.run('deploy --rehearse')).stderr, /The data is as before/)
    await sim.clock.sleep(5000)
    t.is(shop.events.filter((event) => event === '+worker').length, 1)
    t.regex(
      shop.events.splice(0).join(' '),
      /^-worker -routes (-web save|save -web) \+web .*-(db|redis) .*-(db|redis) .*\+db.*\+worker/,
    )

    release()
    const output = await shop.succeed('deploy --rehearse')
    t.regex(output, /Keep shop_db\W+(and )?shop_redis running.*\n.*Start shop_worker when the stack opens/)
    t.regex(
      shop.events.splice(0).join(' '),
      /^-worker -routes (-web save|save -web) \+web (\+routes \+worker|\+worker \+routes)$/,
    )

    sim.containers('shop_redis')[0]!.behaviour = { listenMs: 0 }
    release()
    t.regex(await shop.succeed('deploy --skip-copy'), /Stopping shop_redis too/)
    t.is(shop.takeStops(), 'worker routes web redis')
  }),
)

test.serial('a worker that fails after the stack has opened gets a rollback without data', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await shopWithStores(sim)
    inSecondRelease(sim, 'shop_worker', { runMs: 1000, exitCode: 1 })
    shop.release({ ...STORES, web, worker })
    const { status, stderr } = await shop.run('deploy --rehearse')
    t.is(status, 1)
    t.regex(stderr, /service shop_worker: .*The data was not restored, since the routes had opened/s)
    t.false(shop.events.includes('-db'))
    for (const name of ['shop_web', 'shop_worker']) t.true(sim.containers(name)[0]!.env.includes('VERSION=1'))
  }),
)

for (const flag of ['--rehearse', '--skip-copy'])
  test.serial(`with ${flag}, a worker starts before the stack opens if a health check needs it`, (t) =>
    simulate({ hosts: ['m1'] }, async (sim) => {
      const shop = await shopWithStores(sim)
      sim.programs.push(({ service }) =>
        service.endsWith('_web') && sim.containers(service.replace(/web$/, 'worker')).length === 0
          ? { startMs: 5000, failure: 'health check' }
          : undefined,
      )
      shop.release({ ...STORES, web, worker })
      t.regex(await shop.succeed(`deploy ${flag}`), /_web was not ready without shop_worker/)
    }),
  )

test.serial('a standby that a cutover has not waited for takes over only once it has the new data', (t) =>
  simulate({ hosts: ['m1', 'm2', 'm3', 'w1', 'w2'] }, async (sim) => {
    const shop = new Shop(sim)
    const onWorkers = { ...db, env: true, more: { deploy: { placement: { constraints: ['node.role==worker'] } } } }
    await shop.create({ db: onWorkers }, '--size 1G --standby')
    const volume = () => sim.view().byName('volume', 'shop_data.group')!
    await sim.until('the volume is armed', () => volume().isArmed, 300_000)
    const [home, standby] = [sim.host(volume().home)!, sim.host(volume().standby!.nodeId)!]
    shop.release({ db: onWorkers })
    const deploy = shop.succeed('deploy --skip-copy')
    const state = () => sim.view().list('deployment').map(activeCutover).find(Boolean)?.state
    await sim.until('the update begins', () => state() === CutoverState.CUTOVER_UPDATING, 300_000)
    standby.daemon!.storage.volumes.copies.snapshots.receive = () => new Promise(() => {})
    t.regex(await deploy, /still has the data from before the deploy. Until it has the new data, it does not take over/)
    void home.powerOff(200_000)
    await sim.until('the standby refuses', () => /before the last deploy/.test(volume().lease!.refusal), 150_000)
    await standby.powerOff(1000)
    await sim.until('the standby has caught up', () => volume().standby?.pendingCutoverId === '', 600_000)
    t.is(sim.host(volume().home), home)
    t.is(volume().lastFailover, null)
  }),
)

test.serial('the plan of a cutover names an open console, and so does its timeout', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await shopWithStores(sim)
    shop.start(`compose run --rm web ${ONE_OFF_COMMAND}`)
    await sim.clock.sleep(180_000)
    shop.release({ ...STORES, web, worker })
    const named = /one-off container shop_web\S+ \(started \w+ minutes ago\).*--interrupt-jobs/
    const { stdout, stderr } = await shop.run('deploy --rehearse --dry-run')
    t.regex(stdout + stderr, named)
    t.regex((await shop.run('deploy --skip-copy --wait-timeout 20')).stderr.split('timeout: ')[1]!, named)
    t.notRegex(await shop.succeed('deploy --skip-copy --interrupt-jobs'), named)
  }),
)

test.serial('each node that could get a task has its new image before the routes close', (t) =>
  simulate({ hosts: ['m1', 'w1', 'w2', 'w3'] }, async (sim) => {
    const shop = new Shop(sim)
    await shop.create({ db, web })
    shop.release({ db, web: { ...web, tag: '2' } })
    const deploy = shop.succeed('deploy --rehearse')
    await sim.until('the routes close', () => sim.view().list('deployment').some(activeCutover), 300_000)
    const images = sim.hosts.map(({ name, imageDisk }) => ({ name, ids: [...imageDisk.tables.images!.keys()] }))
    await deploy
    const { imageId } = sim.containers('shop_web')[0]!
    t.deepEqual(
      images.filter(({ ids }) => !ids.includes(imageId)).map(({ name }) => name),
      [],
    )
  }),
)

test.serial('a client that was stopped for its database does not start again before the migration has ended', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = new Shop(sim)
    shop.behaviours.migrate = { runMs: 50_000 }
    const migrate = { kind: 'job', env: true, dependsOn: 'db' } as const
    const services = { db: { ...db, env: true }, migrate, web: { ...web, dependsOn: 'migrate' } }
    await shop.create(services)
    shop.release(services)
    await shop.succeed('deploy')
    t.deepEqual(shop.events, ['-web', '-db', '+db', '+migrate', '-migrate', '+web'])
  }),
)

test.serial('without depends_on, a cutover orders the services by their open ports', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = new Shop(sim)
    Object.assign(shop.behaviours, { db: { listenMs: 0, stopMs: 200 }, mail: { stopMs: 9000 } })
    const services = { db, web: { env: true, more: web.more }, mail: { env: true } }
    await shop.create(services)
    shop.release(services)
    await shop.succeed('deploy --rehearse')
    t.is(shop.takeStops(), 'mail routes web db')
  }),
)

test.serial('a cutover and a move wait for a run, and an interrupted run fails instead of running again', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const shop = new Shop(sim)
    shop.behaviours.invoices = { runMs: 150_000 }
    const services = { db, web, invoices }
    await shop.create(services)
    await shop.beginRun()
    shop.release(services)
    t.regex(await shop.succeed('deploy --rehearse'), /Waiting for job shop_invoices to end/)
    t.is(shop.takeStops(), 'invoices routes web db')
    t.is(shop.lastRun, JobResult.RUN_COMPLETE)

    await shop.beginRun()
    await shop.succeed(`volume move shop_data.group ${sim.containers('shop_db')[0]!.host.name === 'm1' ? 'w1' : 'm1'}`)
    t.is(shop.lastRun, JobResult.RUN_COMPLETE)

    shop.behaviours.invoices = { runMs: 3_600_000 }
    await shop.beginRun()
    await sim.clock.sleep(10_000)
    shop.takeStops()
    shop.release(services)
    const { status, stderr } = await shop.run('deploy --rehearse --wait-timeout 90')
    t.is(status, 1)
    t.regex(stderr, /job shop_invoices did not end within .* --interrupt-jobs\nNo service and no data was changed/)
    t.deepEqual(shop.events, [])

    await shop.succeed('deploy --rehearse --interrupt-jobs')
    await sim.clock.sleep(20_000)
    t.false(shop.events.includes('+invoices'))
    t.is(shop.lastRun, JobResult.RUN_FAILED)
    t.regex((await shop.run('status')).stdout, /shop_invoices/)
  }),
)

test.serial('a run with restart "no" is not repeated after a drain or the loss of its host', (t) =>
  simulate({ hosts: ['m1', 'w1', 'w2'] }, async (sim) => {
    const shop = new Shop(sim)
    shop.behaviours.invoices = { runMs: 3_600_000 }
    const more = { restart: 'no', deploy: { placement: { constraints: ['node.role==worker'] } } }
    await shop.create({ db, invoices: { kind: 'scheduled job', more } })
    for (const isDrain of [true, false]) {
      await shop.beginRun()
      const { host } = sim.containers('shop_invoices')[0]!
      if (isDrain) await shop.succeed(`node update --availability drain ${host.name}`)
      else void host.powerOff(600_000)
      await sim.until('the run has failed', () => shop.lastRun === JobResult.RUN_FAILED, 120_000)
      if (isDrain) await shop.succeed(`node update --availability active ${host.name}`)
      await sim.clock.sleep(20_000)
      t.deepEqual(sim.containers('shop_invoices').length, 0)
    }
  }),
)

test.serial('a planned restart holds requests for as long as the last start suggests', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = new Shop(sim)
    const services = { db, web }
    await shop.create(services)
    const limitsMs: number[] = []
    sim.containerStarted.on(({ service }) => {
      const { closure, holdLimitMs } = sim.view().get('domain', DOMAIN)!.routes[0]!
      if (service === 'shop_web') limitsMs.push(closure?.holdLimitMs ?? holdLimitMs)
    })
    shop.release(services)
    await shop.succeed('deploy')
    shop.behaviours.web = { listenMs: 70_000 }
    shop.release(services)
    t.notRegex(await shop.succeed('deploy --rehearse'), /requests are held for only/)
    await shop.succeed('stack rollback --with-data --force shop')
    t.is(limitsMs[0], 135_000, 'a start of 45 s, errors for 30 s, and a minute for the rollback')
    t.is(limitsMs[1], 300_000, 'three times the start on the copy, and the undo')
    t.true(limitsMs[2]! > 100_000 && limitsMs[2]! < 150_000)
    await sim.clock.sleep(1000)
    t.is(sim.view().get('domain', DOMAIN)!.routes[0]!.holdLimitMs, 0)
  }),
)

test.serial('each planned replacement holds requests until the new task works, and a crash does not', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const shop = new Shop(sim)
    shop.write({ 'token.txt': 'first', rotated: 'second' })
    await shop.create({ db, web: { ...web, secret: true } })
    shop.behaviours.web = { listenMs: 20_000 }
    const route = () => sim.view().get('domain', DOMAIN)!.routes[0]!
    const { byHost } = sim.state(Gateways)
    const held: boolean[] = []
    const unheld: string[] = []
    let cause = ''
    sim.containerStarted.on(({ service }) => {
      if (service === 'shop_db') sim.clock.after(1000, () => held.push(route().hold !== null))
    })
    sim.onCommit(() => {
      const isDown = !sim.view().tasksOfService(sim.service('shop_web')!.id).some(isReady)
      if (isDown && !byHost.get(sim.hosts[0]!)!.canHold(DOMAIN)) unheld.push(cause)
    })
    for (const line of [
      'compose restart web',
      'compose restart',
      'service restart shop_db',
      'service restart shop_web.1',
      'secret update shop_token rotated',
      'service update --env-add A=1 shop_web',
    ]) {
      cause = line
      const before = sim.containers().map(({ id }) => id)
      await shop.succeed(cause)
      await sim.clock.sleep(60_000)
      t.true(
        sim.containers().some(({ id }) => !before.includes(id)),
        cause,
      )
      t.like(route(), { hold: null, holdLimitMs: 0 }, cause)
    }
    t.deepEqual([[...new Set(unheld)], held], [[], [true, true]])

    cause = 'crash'
    sim.containers('shop_web')[0]!.end(1)
    await sim.clock.sleep(10_000)
    t.deepEqual([[...new Set(unheld)], route().holdLimitMs], [['crash'], 0])
  }),
)

test.serial('after a move or a restore, requests are held until the database works again', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const shop = new Shop(sim)
    await shop.create({ db, web })
    shop.release({ db, web })
    for (const line of ['deploy', 'backup target add main /mnt/backups', 'backup run shop_data.group'])
      await shop.succeed(line)
    const route = () => sim.view().get('domain', DOMAIN)!.routes[0]!
    const held: boolean[] = []
    sim.containerStarted.on(({ service }) => {
      if (service === 'shop_db') sim.clock.after(1000, () => held.push(route().hold !== null))
    })
    const target = sim.containers('shop_db')[0]!.host.name === 'm1' ? 'w1' : 'm1'
    for (const line of [
      'restore --force --point latest shop_data.group',
      'restore --force shop_data.group',
      `move shop_data.group ${target}`,
    ]) {
      await sim.clock.sleep(60_000)
      await shop.succeed(`volume ${line}`)
      await sim.clock.sleep(10_000)
      t.like(route(), { hold: null, holdLimitMs: 0 })
    }
    t.deepEqual(held, [true, true, true])
  }),
)

test.serial('new settings of backups restart no task, and no protection runs a completed job again', (t) =>
  simulate({ hosts: ['m1', 'm2', 'm3'] }, async (sim) => {
    const shop = new Shop(sim)
    const restartsWithDb = { depends_on: { db: { condition: 'service_started', restart: true } } }
    const migrate = { kind: 'job', mounts: ['db:/db'] } as const
    await shop.create({ db, migrate, api: { more: restartsWithDb }, web: { dependsOn: 'migrate' } })
    const started: string[] = []
    sim.containerStarted.on(({ service }) => void started.push(service))
    await shop.succeed('backup target add main /mnt/backups')
    await shop.succeed('protect --backup daily')
    t.notRegex(await shop.succeed('deploy'), /Restart /)
    t.deepEqual(shop.events, [])
    t.truthy(sim.view().byName('volume', 'shop_data.group')!.spec!.annotations!.labels['shoal.backup'])
    await shop.succeed('protect --standby')
    await shop.succeed('deploy')
    t.false(started.includes('shop_migrate'))
  }),
)
