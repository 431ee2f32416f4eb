// Updates that no copy can rehearse: which of them the cutover deploys alone, and what `protect`, the plan and `check` say about that.
import test from 'ava'
import type { CheckJson, ChecklistJson } from '../../../../src/common/api/checklist.js'
import { activeCutover } from '../../../../src/manager/project-policy/index.js'
import type { Behaviour, Container } from '../model/container.js'
import { WEBHOOK_URL } from '../model/receiver.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { publishImages, versionOf as variableOf } from './containers.js'
import { composeFile, type Project, REPOSITORY } from './project.js'

const GIB = 2 ** 30
/** A schedule with tabs, since command lines are split at spaces. */
const SCHEDULE = '--updates *\t*\t*\t*\t* --min-age 0'
const WITHOUT_COPY = /^Updates cannot be rehearsed on a copy, but one that fails is undone with its data:$/m
const PLANNED_WITHOUT_COPY = /^Update production without a rehearsal on a copy, but with an undo/m
const UNDONE = /The data is as before the deploy.*status 1$/s
const DEPLOYED = /status 0$/
const PRIVILEGED = { more: { privileged: true } }
/** What the server of each bad release does after its migration. */
const BAD_RELEASES: Readonly<Record<string, Behaviour>> = {
  exits: { runMs: 100, exitCode: 1 },
  'exits-when-ready': { listenMs: 0, runMs: 3000, exitCode: 1 },
  'never-listens': { listenMs: 3_600_000 },
  'answers-500': { listenMs: 0, pages: { '/': 500 } },
}
/** Releases that migrate for longer than an ordinary deploy waits for a port. */
const SLOW_RELEASES: Readonly<Record<string, Behaviour>> = {
  'listens-late': { listenMs: 480_000 },
  'exits-late': { listenMs: 3_600_000, runMs: 400_000, exitCode: 1 },
}

const versionOf = (container: Container): string => container.files.read('/RELEASE') ?? variableOf(container)

/** A project whose server migrates its data when it starts. Each version has a new migration file. */
class Shop extends Checkout {
  /** Whether the server fails on a sealed copy. */
  needsOutside = false
  /** How many tasks have started on copies. */
  copiedTaskCount = 0

  constructor(private readonly simulation: Simulation) {
    super(simulation, 'shop', { '.env': 'VERSION=1', 'migrations/latest': '1' })
    publishImages(simulation)
    simulation.containerStarted.on((container) => {
      const [{ service, files }, version] = [container, versionOf(container)]
      if (service.includes('-rehearsal-')) this.copiedTaskCount++
      // No release undoes the migration of a bad one.
      if (service === 'shop_web' && !BAD_RELEASES[files.read('/db/schema') ?? '']) files.write('/db/schema', version)
    })
    simulation.programs.push((container) => {
      if (/_(job|smoke)$/.test(container.service)) return { runMs: 100 }
      if (!container.service.endsWith('_web')) return undefined
      if (container.service !== 'shop_web' && this.needsOutside) return BAD_RELEASES.exits
      return BAD_RELEASES[versionOf(container)] ?? SLOW_RELEASES[versionOf(container)] ?? { listenMs: 0 }
    })
  }

  define(web: Project['services'][string] = {}, others: Project['services'] = {}): void {
    const services: Project['services'] = {
      web: { env: true, tag: '2', mounts: ['db:/db'], ...web },
      job: { kind: 'job', env: true, mounts: ['./migrations:/m:ro'] },
      ...others,
    }
    this.write({ 'compose.yaml': composeFile({ name: 'shop', services }) })
  }

  /** Protects and deploys the project, and returns the output of both commands. */
  async create(flags = ''): Promise<string[]> {
    await this.succeed('gateway enable')
    const protect = `protect --rehearse --size 1G --domain web=shop.internal:80 ${flags}`.trim()
    return [await this.succeed(protect), await this.succeed('deploy')]
  }

  async deploy(version: string, flags = ''): Promise<string> {
    this.write({ '.env': `VERSION=${version}`, 'migrations/latest': version })
    const { status, stdout, stderr } = await this.start(`deploy ${flags}`.trim()).ended
    return `${stdout}${stderr}status ${status}`
  }

  async check(): Promise<CheckJson> {
    const { Checks } = JSON.parse((await this.run('check shop --json')).stdout) as ChecklistJson
    return Checks.find(({ ID }) => ID === 'updates')!
  }

  /** The version of the server, and that of its schema. */
  state(): string {
    const [web] = this.simulation.containers('shop_web')
    return web ? `${versionOf(web)} on ${web.files.read('/db/schema')}` : 'stopped'
  }
}

test.serial('a project that cannot be sealed is updated without a copy, and each bad release is undone', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = new Shop(sim)
    shop.define(PRIVILEGED)
    for (const output of await shop.create()) t.regex(output, WITHOUT_COPY)
    t.like(await shop.check(), { Result: 'unknown' })
    const output = await shop.deploy('2')
    t.regex(output, PLANNED_WITHOUT_COPY)
    t.regex(output, /service shop_web has access to its node.*took a restore point.*status 0$/s)
    t.notRegex(output, /passed on/)
    for (const version of Object.keys(BAD_RELEASES)) {
      t.regex(await shop.deploy(version), UNDONE, version)
      t.is(shop.state(), '2 on 2')
    }
    t.is(shop.copiedTaskCount, 0)
  }),
)

test.serial('without a copy, a service without a domain has to listen again within ten minutes', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = new Shop(sim)
    shop.define(PRIVILEGED)
    await shop.succeed('protect --rehearse --size 1G')
    await shop.succeed('deploy')
    const beganMs = sim.time.now
    const output = await shop.deploy('never-listens')
    t.regex(output, /shop_web: after 10m0s, a task has not opened port 80, unlike before; .*--wait-timeout/)
    t.regex(output, UNDONE)
    t.true(sim.time.now - beganMs < 660_000)
    t.is(shop.state(), '1 on 1')
    const restartedMs = sim.time.now
    t.regex(await shop.deploy('exits-late'), UNDONE)
    t.true(sim.time.now - restartedMs < 660_000, 'a restart does not begin the ten minutes again')
    t.is(shop.state(), '1 on 1')
    t.regex(await shop.deploy('listens-late'), DEPLOYED)
    t.deepEqual(sim.containers('shop_web')[0]!.listeningPorts, [80])
  }),
)

test.serial("without a copy, the data's home has the new image before a task stops", (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const shop = new Shop(sim)
    await shop.succeed('node update --availability pause m1')
    shop.define(PRIVILEGED)
    await shop.create()
    const digest = sim.registry.publish(`${REPOSITORY}:2`, { files: { '/RELEASE': '2' } })
    const { ended } = shop.start('deploy --pull')
    const isClosing = (): boolean => sim.view().list('deployment').some(activeCutover)
    await sim.until('the routes close', isClosing, 300_000)
    t.true(sim.host('w1')!.imageDisk.blobs.has(digest))
    t.is((await ended).status, 0)
  }),
)

test.serial('without a copy, a deploy changes nothing if the point would not cover all writes', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = new Shop(sim)
    shop.define(PRIVILEGED)
    await shop.create()
    const count = sim.view().list('deployment').length
    shop.define(PRIVILEGED, { agent: { more: { network_mode: 'host' } } })
    t.regex(
      await shop.deploy('2'),
      /not rehearsed: .*shop_agent is on the network host.*With --no-rehearse.*status 1$/s,
    )
    t.regex(await shop.succeed('protect'), /^Updates cannot be rehearsed, so .* needs --no-rehearse/m)
    shop.define({ ...PRIVILEGED, mounts: ['db:/db', '/srv/uploads:/uploads'] })
    t.regex(await shop.deploy('2', '--skip-copy'), /not rehearsed: shop_web writes to \/srv\/uploads.*status 1$/s)
    t.regex(await shop.deploy('2', '--skip-copy --no-rehearse'), /give only one\nstatus 1$/)
    t.is(sim.view().list('deployment').length, count)
  }),
)

test.serial('protect predicts that no copy will fit beside the data, and the deploy needs none', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const setFreeBytes = async (bytes: number): Promise<void> => {
      sim.hosts[0]!.disk.setFreeBytes(bytes)
      sim.hosts[0]!.describe({})
      await sim.clock.sleep(2000)
    }
    const shop = new Shop(sim)
    shop.define()
    await setFreeBytes(2 * GIB)
    for (const output of [...(await shop.create()), await shop.succeed('protect')])
      t.regex(output, /but one that fails is undone with its data:\n {2}a copy of shop_data.group needs 1.25GiB/)
    t.regex((await shop.check()).Findings[0]!.Cause, /on a copy, but .* free space/)
    t.regex(await shop.deploy('2'), /without a rehearsal on a copy.*free space.*status 0$/s)

    await setFreeBytes(1.5 * GIB)
    t.regex(await shop.succeed('protect'), /^Updates can be rehearsed/m)
    t.regex(await shop.deploy('3'), /has passed on the copy.*status 0$/s)
  }),
)

test.serial('a project that fails on a copy goes on without one, until --rehearse passes there', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = new Shop(sim)
    shop.define()
    shop.needsOutside = true
    await shop.create()
    t.regex(await shop.deploy('exits'), /goes on without a copy.*The data is as before the deploy/s)
    t.is(shop.state(), '1 on 1')
    t.regex((await shop.check()).Findings[0]!.Cause, /the running revision failed on the copy/)
    t.regex(await shop.succeed('protect'), WITHOUT_COPY)

    shop.copiedTaskCount = 0
    t.regex(await shop.deploy('2'), PLANNED_WITHOUT_COPY)
    t.deepEqual([shop.state(), shop.copiedTaskCount], ['2 on 2', 0])
    shop.needsOutside = false
    t.regex(await shop.deploy('3', '--rehearse'), /has passed on the copy.*status 0$/s)
    t.regex(await shop.succeed('protect'), /^Updates can be rehearsed/m)
  }),
)

test.serial('a project with a test is updated without a copy only with --skip-copy', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const shop = new Shop(sim)
    const smoke = { smoke: { profile: 'test', more: { restart: undefined } } }
    const refusal = /not rehearsed: the test shop_smoke runs only on a copy: .*--skip-copy.*status 1$/s
    shop.define({}, smoke)
    shop.needsOutside = true
    await shop.create('--test smoke')
    t.regex(await shop.deploy('2'), refusal)
    t.is(shop.state(), '1 on 1')
    t.like(await shop.check(), { Result: 'failed' })
    t.regex(await shop.deploy('exits', '--skip-copy'), UNDONE)
    t.regex(await shop.deploy('2', '--skip-copy'), DEPLOYED)

    shop.needsOutside = false
    t.regex(await shop.deploy('3'), /That test has passed.*status 0$/s)
    shop.define(PRIVILEGED, smoke)
    t.regex(await shop.deploy('4'), refusal)
  }),
)

for (const obstacle of ['cannot be sealed', 'fails on a copy'])
  test.serial(`a schedule updates a project that ${obstacle} only after a command has done so`, (t) =>
    simulate({ hosts: ['m1'] }, async (sim) => {
      const shop = new Shop(sim)
      shop.needsOutside = true
      shop.define(obstacle === 'cannot be sealed' ? PRIVILEGED : {})
      await shop.create(SCHEDULE)
      await shop.succeed(`alert add ops --webhook ${WEBHOOK_URL}`)
      /** Publishes a release, and returns the cause of the next alert of this kind. */
      const update = async (release: string, kind: string): Promise<string> => {
        const from = sim.receiver.notifications.length
        sim.registry.publish(`${REPOSITORY}:2`, { files: { '/RELEASE': release } })
        const find = () => sim.receiver.notifications.slice(from).find((n) => n.kind === kind && n.status === 'firing')
        await sim.until(`the alert ${kind} is sent`, find, 900_000)
        return find()!.cause
      }
      t.regex(await update('2', 'image_update_failed'), /until a command has deployed the project without a copy/)
      t.is(shop.state(), '1 on 1')
      const { Result, Findings } = await shop.check()
      t.is(Result, 'failed')
      const { Remedy } = Findings.find((finding) => finding.Result === 'failed')!
      await shop.succeed(/`shoal (.*)`/.exec(Remedy)![1]!)
      t.is(shop.state(), '2 on 2')
      t.like(await shop.check(), { Result: 'unknown' })

      await sim.clock.sleep(120_000)
      t.regex(await update('3', 'image_updated'), /without a rehearsal, since /)
      t.regex(await update('exits', 'image_update_failed'), /The data is as before the deploy/)
      t.is(shop.state(), '3 on 3')
    }),
  )
