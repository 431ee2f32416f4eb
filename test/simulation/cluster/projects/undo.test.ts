// The restore point of an update: that it lasts, and what happens if it does not (docs/reference/rehearsals.md).
import test from 'ava'
import type { Behaviour, Container } from '../model/container.js'
import { Snapshots } from '../model/snapshots.js'
import { Checkout } from '../operator/checkout.js'
import type { RunningCommand } from '../operator/contract.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { publishImages, versionOf } from './containers.js'
import { composeFile } from './project.js'

const DATA = 'shop_data.group'
const MINUTE_MS = 60_000
const MIGRATION_MS = 20_000
const COMPOSE_FILE = composeFile({
  name: 'shop',
  services: {
    db: { mounts: ['db:/db'] },
    migrate: { kind: 'job', env: true, dependsOn: 'db' },
    web: { env: true, dependsOn: 'migrate' },
  },
})

/** A project with a migration. That of a version which ends with "bad" fails in production. */
class Shop extends Checkout {
  /** The schemas that the migrations in production have found. */
  readonly foundSchemas: string[] = []

  constructor(private readonly simulation: Simulation) {
    super(simulation, 'shop', { 'compose.yaml': COMPOSE_FILE, '.env': 'VERSION=1' })
    publishImages(simulation)
    simulation.programs.push((container) =>
      container.service.endsWith('_migrate') ? this.#migrate(container) : undefined,
    )
  }

  #migrate(container: Container): Behaviour {
    const stack = container.service.replace(/_migrate$/, '')
    const [database, version] = [this.simulation.containers(`${stack}_db`)[0], versionOf(container)]
    if (!database) return { runMs: 100, exitCode: 1 }
    const fails = stack === 'shop' && version.endsWith('bad')
    if (stack === 'shop') this.foundSchemas.push(database.files.read('/db/schema') ?? '')
    database.files.write('/db/schema', 'half')
    this.simulation.clock.after(MIGRATION_MS - 1000, () => {
      if (!fails && container.isRunning && database.isRunning) database.files.write('/db/schema', version)
    })
    return { runMs: MIGRATION_MS, exitCode: fails ? 1 : 0 }
  }

  async create(flags = ''): Promise<this> {
    await this.succeed(`protect --size 1G --no-rehearse${flags}`)
    await this.succeed('deploy')
    return this
  }

  /** Begins a rehearsed deploy. Returns when its migration runs, with the name of that stack. */
  async beginDeploy(
    version: string,
    on: 'copy' | 'production',
  ): Promise<Pick<RunningCommand, 'ended'> & { readonly stack: string }> {
    this.write({ '.env': `VERSION=${version}` })
    const command = this.start('deploy --rehearse')
    const pattern = on === 'copy' ? /^shop-rehearsal.*_migrate$/ : /^shop_migrate$/
    const find = () => this.simulation.containers().find((c) => pattern.test(c.service) && versionOf(c) === version)
    await this.simulation.until('the migration runs', find, 10 * MINUTE_MS)
    return { ended: command.ended, stack: find()!.service.replace(/_migrate$/, '') }
  }

  /** The version of the web server, and the schema that it uses. */
  state(): string {
    const [web, database] = ['shop_web', 'shop_db'].map((name) => this.simulation.containers(name)[0])
    return web && database ? `${versionOf(web)} on ${database.files.read('/db/schema')}` : 'stopped'
  }
}

const problemsOf = (sim: Simulation): string[] => sim.problems().map(({ kind, severity }) => `${severity} ${kind}`)

test.serial('after a reboot in a migration, the data returns to the point, and the migration is not resumed', (t) =>
  simulate({ hosts: ['m1', 'w1'], readsPointsLate: true }, async (sim) => {
    const shop = new Shop(sim)
    await shop.succeed('node update --availability pause m1')
    await shop.create()
    for (const offMs of [2000, MINUTE_MS]) {
      const command = await shop.beginDeploy('2', 'production')
      await sim.clock.sleep(5000)
      await sim.host('w1')!.powerOff(offMs)
      t.regex((await command.ended).stderr, /was lost with its host or daemon.*The data is as before the deploy/s)
      t.is(shop.state(), '1 on 1')
    }
    t.deepEqual(shop.foundSchemas, ['', '1', '1'])
  }),
)

test.serial('a cutover keeps its point on a full volume, and does not begin if the copy lacked the room', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create()
    const { usage } = sim.state(Snapshots)
    const refused = await shop.beginDeploy('2', 'copy')
    usage.set(`${refused.stack}_data.group`, 92)
    t.regex(
      (await refused.ended).stderr,
      /not rehearsed: .*no room .*shoal protect --size 2G.*Production was not changed/s,
    )
    t.deepEqual(shop.foundSchemas, [''])

    const undone = await shop.beginDeploy('3-bad', 'copy')
    usage.set(`${undone.stack}_data.group`, 85)
    await sim.until('production migrates', () => shop.foundSchemas.length > 1, 10 * MINUTE_MS)
    usage.set(DATA, 96)
    t.regex((await undone.ended).stderr, /The data is as before the deploy/)
    t.is(shop.state(), '1 on 1')
  }),
)

test.serial('an undo that cannot restore leaves the stack closed, until a rollback keeps the data', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create()
    const command = await shop.beginDeploy('2-bad', 'production')
    const { points } = sim.hosts[0]!.daemon!.storage.volumes.copies
    await points.remove(DATA, [sim.view().byName('volume', DATA)!.cutover!.id])
    t.regex((await command.ended).stderr, /Stack shop stays closed, since volume \S+ has lost its restore point/)
    t.regex(await shop.succeed('stack cancel --force shop'), /stays closed/)
    t.regex(
      (await shop.run('deploy --wait-timeout 5')).stderr,
      /stack shop is closed until .*rollback --keep-data shop/,
    )
    await sim.clock.sleep(MINUTE_MS)
    t.is(shop.state(), 'stopped')
    t.like(
      sim.problems().find(({ kind }) => kind === 'undo_failed'),
      { severity: 'critical', work: undefined },
    )

    t.regex(await shop.succeed('stack rollback --keep-data shop'), /The data was not restored, since volume/)
    t.is(shop.state(), '1 on half')
    await sim.clock.sleep(MINUTE_MS)
    t.false(problemsOf(sim).includes('critical undo_failed'))
  }),
)

test.serial('a rollback with data has the same target while a rehearsal runs', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create()
    shop.write({ '.env': 'VERSION=2' })
    await shop.succeed('deploy')
    await (await shop.beginDeploy('3-bad', 'copy')).ended
    await shop.beginDeploy('4', 'copy')
    await shop.succeed('stack rollback --with-data --force shop')
    t.is(shop.state(), '1 on 1')
  }),
)

test.serial('the point from before a release outlasts the retention, and its restore then needs its age', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = await new Shop(sim).create(' --restore-points 1m')
    shop.write({ '.env': 'VERSION=2' })
    await shop.succeed('deploy')
    await sim.clock.sleep(3 * MINUTE_MS)
    const refusal = async (flags: string): Promise<string> => (await shop.run(`stack rollback ${flags} shop`)).stderr
    t.regex(await refusal('--with-data --force'), /older than the volume's retention.* --max-age 1h/)
    t.regex(await refusal('--with-data --force --max-age 2m'), /older than --max-age 2m/)
    t.regex(await refusal('--with-data --max-age soon'), /invalid --max-age "soon"/)
    t.regex(await refusal('--with-data --keep-data'), /exclude each other/)
    t.is(shop.state(), '2 on 2')
    t.regex(await shop.succeed('stack rollback --with-data --force --max-age 1h shop'), /discards \d minutes of writes/)
    t.is(shop.state(), '1 on 1')
  }),
)

test.serial('a wrong clock deletes no points, also across a restart, and is a warning', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const shop = new Shop(sim)
    await shop.succeed('node update --availability pause m1')
    await shop.create()
    shop.start('service run shop_db true')
    await sim.clock.sleep(10_000)
    const home = sim.host('w1')!
    const ids = (): string[] => home.daemon!.storage.volumes.copies.points.state(DATA)!.points.map(({ id }) => id)
    const [id] = ids()
    home.clockOffsetMs = 2 * 24 * 60 * MINUTE_MS
    await sim.clock.sleep(MINUTE_MS)
    t.regex((await shop.run('status')).stdout, /w1.*its clock is 2 days ahead of the leader's/)
    await home.restartDaemon()
    await sim.clock.sleep(MINUTE_MS)
    home.clockOffsetMs = 0
    await sim.clock.sleep(MINUTE_MS)
    t.true(ids().includes(id!))
    t.false(problemsOf(sim).includes('warning clock_skew'))
  }),
)
