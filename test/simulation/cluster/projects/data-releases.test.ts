// What commands do when a project's release meets the data of another (docs/reference/project-rollbacks.md).

import test, { type ExecutionContext } from 'ava'
import { BackupRun, RestoreSource } from '#proto'
import { withRun } from '../../../../src/manager/backups/jobs.js'
import { runningDeployment } from '../../../../src/manager/deploys/stacks/steps.js'
import { volumeJobId } from '../../../../src/manager/objects/index.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'

const IMAGE = 'registry.example.com/shop:latest'
const GROUP = 'shop_data.group'
const COMMON = { image: IMAGE, environment: ['V'], volumes: ['db:/db'] }
const SERVICES = {
  migrate: { ...COMMON, restart: 'no' },
  web: { ...COMMON, restart: 'always', depends_on: { migrate: { condition: 'service_completed_successfully' } } },
}
const FAILS = { runMs: 100, exitCode: 1 }

/** The project "shop", whose job writes its release as the schema. The server of a release that ends with "web" fails. */
class Shop extends Checkout {
  /** "RELEASE on SCHEMA" for each start of the server. */
  readonly starts: string[] = []
  readonly runs: string[] = []
  isJobBroken = false
  jobMs = 100

  constructor(private readonly cluster: Simulation) {
    super(cluster, 'shop')
    cluster.registry.publish(IMAGE)
    cluster.programs.push(({ service, env, files }) => {
      const release = env.find((variable) => variable.startsWith('V='))?.slice(2) ?? ''
      if (service.includes('-rehearsal-')) return service.endsWith('_web') ? undefined : { runMs: 100 }
      if (service === 'shop_web') {
        this.starts.push(`${release} on ${files.read('/db/schema')}`)
        return release.endsWith('web') ? FAILS : undefined
      }
      if (this.isJobBroken) return FAILS
      this.runs.push(release)
      files.write('/db/schema', release)
      return { runMs: this.jobMs }
    })
    this.write({ 'compose.yaml': JSON.stringify({ name: 'shop', services: SERVICES, volumes: { db: {} } }) })
  }

  /** Writes compose.shoal.yaml, with restore points and these settings. */
  define(settings: object, labels: object = {}): void {
    const volumeLabels = { 'shoal.size': '256M', 'shoal.restore-points': '1d', ...labels }
    this.write({ 'compose.shoal.yaml': JSON.stringify({ 'x-shoal': { volume_labels: volumeLabels, ...settings } }) })
  }

  /** Checks out a release. */
  at(release: string): this {
    this.write({ '.env': `V=${release}` })
    return this
  }

  /** Returns "RELEASE on SCHEMA" of the running server. */
  state(): string {
    const { env, files } = this.cluster.containers('shop_web').at(-1)!
    return `${env.find((variable) => variable.startsWith('V='))?.slice(2)} on ${files.read('/db/schema')}`
  }

  /** Returns the error of a command that has to fail and leave the release and the data. */
  async refusal(line: string): Promise<string> {
    const before = this.state()
    const { status, stdout, stderr } = await this.run(line)
    await this.cluster.clock.sleep(10_000)
    if (status !== 1 || this.state() !== before) throw new Error(`${line} was not refused:\n${stdout}${stderr}`)
    return stderr
  }

  async status(): Promise<string> {
    await this.cluster.clock.sleep(20_000)
    return (await this.run('stack status shop')).stdout
  }
}

type Script = (t: ExecutionContext, shop: Shop, sim: Simulation) => Promise<void>

/** Runs a script after release 1 was deployed. */
function testShop(
  title: string,
  script: Script,
  { hosts = ['m1'], protect = ' --size 256M --no-rehearse' } = {},
): void {
  test.serial(title, (t) =>
    simulate({ hosts }, async (sim) => {
      const shop = new Shop(sim).at('1')
      if (protect) await shop.succeed(`protect${protect}`)
      await shop.succeed('deploy')
      await script(t, shop, sim)
    }),
  )
}

/** Backs up release 1, and deploys release 2. */
async function backUpAndMigrate(shop: Shop): Promise<void> {
  await shop.succeed('backup target add main /mnt/backups')
  await shop.succeed(`backup run ${GROUP}`)
  await shop.at('2').succeed('deploy')
  shop.starts.length = 0
}

const latestPoint = async (shop: Shop): Promise<string> =>
  (await shop.succeed(`volume points -q ${GROUP}`)).split('\n')[0]!

testShop('a rollback across a job that has run needs a choice, or the setting', async (t, shop) => {
  await shop.at('2').succeed('deploy')
  for (const flags of ['', ' --force', ' --dry-run'])
    t.regex(
      await shop.refusal(`stack rollback${flags} shop`),
      /shop_migrate has run.*--keep-data.*discards less than 1 minute .* of writes, add --with-data/s,
    )
  t.regex(await shop.refusal('stack rollback --with-data --keep-data shop'), /exclude each other/)
  await shop.succeed('stack rollback --keep-data shop')
  t.is(shop.state(), '1 on 2')
  t.regex(await shop.status(), /No problems/)
  await shop.at('1').succeed('deploy')
  t.deepEqual(shop.runs, ['1', '2'])
  // The data is that of the revision to which this returns.
  await shop.succeed('stack rollback shop 2')
  t.is(shop.state(), '2 on 2')

  shop.at('2').define({ keep_data: 'perhaps' })
  t.regex(await shop.refusal('deploy'), /keep_data.*use true or false/)
  shop.define({ keep_data: true })
  await shop.at('3').succeed('deploy')
  await shop.succeed('stack rollback shop')
  t.regex(await shop.status(), /No problems/)
  await shop.at('2').succeed('deploy')
  t.deepEqual([shop.state(), shop.runs], ['2 on 3', ['1', '2', '3']])
})

testShop(
  'without restore points a rollback goes on with a problem, and a failed deploy says what runs on what',
  async (t, shop) => {
    await shop.at('2').succeed('deploy')
    t.regex(await shop.succeed('stack rollback shop'), /shop_migrate has run on the data.*no restore point/)
    t.regex(await shop.status(), /runs revision 3 on volume \S+, on which another release's shop_migrate has run/)
    t.regex(
      await shop.at('1').refusal('deploy --yes'),
      /shop_migrate has run on the data.*--run-jobs instead\.\nNo service/s,
    )
    await shop.succeed('deploy --run-jobs')
    t.deepEqual([shop.state(), shop.runs], ['1 on 1', ['1', '2', '1']])
    t.regex(await shop.status(), /No problems/)
    const { stderr } = await shop.at('3web').run('deploy')
    t.regex(stderr, /\nThe data was not rolled back: stack shop runs .* another release's shop_migrate has run\.\n$/)
  },
  { protect: '' },
)

testShop(
  'the deploy of an earlier image needs a choice, and so does a rollback across an image without a job',
  async (t, shop, sim) => {
    const deployTag = (tag: string, services: object = SERVICES): Shop => {
      const text = JSON.stringify({ name: 'shop', services, volumes: { db: {} } })
      shop.write({ 'compose.yaml': text.replaceAll(':latest', `:${tag}`) })
      return shop.at(tag)
    }
    for (const tag of '234') sim.registry.publish(IMAGE.replace('latest', tag), { files: { '/release': tag } })
    await deployTag('2').succeed('deploy')
    await deployTag('3').succeed('deploy')
    const question = /shop_migrate and shop_web have run.*--keep-data.*--run-jobs.*stack rollback --with-data shop 2/s
    t.regex(await deployTag('2').refusal('deploy'), question)
    await shop.succeed('deploy --keep-data')
    t.regex(await shop.status(), /No problems/)
    t.is(shop.state(), '2 on 3')

    const alone = { web: { ...COMMON, restart: 'always' } }
    await deployTag('3', alone).succeed('deploy --prune --yes')
    await deployTag('4', alone).succeed('deploy')
    t.regex(await shop.refusal('stack rollback shop'), /another release's shop_web has run/)
    await shop.at('5').succeed('deploy')
    await shop.succeed('stack rollback shop')
    t.regex(await shop.status(), /No problems/)
  },
)

testShop(
  'the point from before a migration follows a drain, a move back and a failover',
  async (t, shop, sim) => {
    shop.define({}, { 'shoal.standby': '10s' })
    await shop.succeed('deploy')
    await sim.clock.sleep(30_000)
    await shop.at('2').succeed('deploy')
    const volume = () => sim.view().byName('volume', GROUP)!
    for (const _ of [1, 2]) {
      const { homeHostname } = volume()
      await shop.succeed(`node update --availability drain --wait ${homeHostname}`)
      await shop.succeed(`node update --availability active ${homeHostname}`)
      t.not(volume().homeHostname, homeHostname)
      await sim.clock.sleep(90_000)
    }
    const { home } = volume()
    const host = sim.hosts.find(({ nodeId }) => nodeId !== home)!.name
    void sim.host(home)!.powerOff(3_600_000)
    await sim.clock.sleep(90_000)
    await shop.succeed(`volume failover --force ${GROUP}`, { host })
    await sim.clock.sleep(30_000)
    t.regex((await shop.run('stack rollback shop', { host })).stderr, /discards \d+ minutes of writes/)
    await shop.succeed('stack rollback --with-data --force shop', { host })
    t.is(shop.state(), '1 on 1')
  },
  { hosts: ['m1', 'm2', 'm3'] },
)

testShop('a rollback across a migration needs a choice also if its point is gone', async (t, shop, sim) => {
  await shop.at('2').succeed('deploy')
  const { points } = sim.hosts[0]!.daemon!.storage.volumes.copies
  await points.remove(
    GROUP,
    points.state(GROUP)!.points.map(({ id }) => id),
  )
  await sim.clock.sleep(60_000)
  t.regex(await shop.refusal('stack rollback shop'), /--keep-data.*no restore point any more/s)
})

testShop('a backup that lacks a job is restored only with a choice', async (t, shop, sim) => {
  await backUpAndMigrate(shop)
  const restore = `volume restore --force ${GROUP}`
  t.regex(await shop.refusal(restore), /shop_migrate.*--with-release .* revision 1.*--run-jobs.*--keep-data/)
  t.regex(await shop.refusal(`${restore} --run-jobs --keep-data`), /only one of/)
  await shop.succeed(`volume restore --as old_data.group ${GROUP}`)

  await shop.succeed(`${restore} --run-jobs`)
  t.regex(await shop.status(), /No problems/)
  t.deepEqual([shop.starts.splice(0), shop.runs], [['2 on 2'], ['1', '2', '2']])

  await shop.succeed(`${restore} --keep-data`)
  t.regex(await shop.status(), /No problems/)
  t.is(shop.state(), '2 on 1')
  await shop.succeed('deploy')
  t.is(shop.state(), '2 on 2')

  shop.starts.length = 0
  await shop.succeed(`${restore} --with-release`)
  t.regex(await shop.status(), /No problems/)
  t.deepEqual(shop.starts, ['1 on 1'])
  await shop.succeed('deploy')
  t.is(shop.state(), '2 on 2')
  t.deepEqual(sim.view().get('projectRecord', 'shop')!.data!.restores, [])
})

testShop("a deploy waits while a restore's job runs, so no server starts before its end", async (t, shop, sim) => {
  await backUpAndMigrate(shop)
  shop.jobMs = 10_000
  const restore = shop.start(`volume restore --force --run-jobs ${GROUP}`)
  await sim.until('the job runs', () => sim.containers('shop_migrate').length > 0, 60_000)
  const { status, stderr } = await shop.at('3').run('deploy --wait-timeout 2')
  t.regex(stderr, /timeout after 2s: stack shop is closed while a restore.*shoal stack wait shop/)
  t.regex((await shop.run('service update --detach --env-add A=1 shop_migrate')).stderr, /a restore is still updating/)
  t.deepEqual([status, shop.starts], [1, []])
  t.is((await restore.ended).status, 0)
  shop.jobMs = 100
  await shop.succeed('deploy')
  t.is(shop.state(), '3 on 3')
})

testShop('restore points and retired copies know their release', async (t, shop) => {
  await backUpAndMigrate(shop)
  const restore = `volume restore --force --point ${await latestPoint(shop)} ${GROUP}`
  t.regex(await shop.refusal(restore), /shop_migrate.*--with-release/)
  const output = await shop.succeed(`${restore} --with-release`)
  t.deepEqual(shop.starts, ['1 on 1'])
  // The point of the replaced data lacks no job, but is of a later release.
  const undo = `${/To undo that: shoal (.*)/.exec(output)![1]} --force`
  t.regex(await shop.succeed(undo), /a later release's shop_migrate has run on this data/)
  t.regex(await shop.status(), /another release's shop_migrate has run/)

  await shop.succeed(`volume restore --force ${GROUP}`)
  await shop.succeed(`volume restore --force ${GROUP}`)
  await shop.succeed('deploy')
  t.is(shop.state(), '2 on 2')
  const adopt = `volume adopt --force --retired ${GROUP} m1`
  t.regex(await shop.refusal(adopt), /shop_migrate.*--run-jobs/)
  shop.starts.length = 0
  await shop.succeed(`${adopt} --run-jobs`)
  t.regex(await shop.status(), /No problems/)
  t.deepEqual(shop.starts, ['2 on 2'])
})

testShop('data whose release is not recorded is restored with a warning', async (t, shop, sim) => {
  await shop.at('2').succeed('deploy')
  await sim
    .leaderStore()
    .update((tx) => tx.update('projectRecord', { ...tx.get('projectRecord', 'shop')!, data: null }))
  const output = await shop.succeed(`volume restore --force --point ${await latestPoint(shop)} ${GROUP}`)
  t.regex(output, /cannot tell whether shop_migrate has run on this data/)
  t.is(shop.state(), '2 on 1')
})

testShop(
  'a rollback across a release that has changed only the job keeps the earlier job from running',
  async (t, shop) => {
    const services = { ...SERVICES, migrate: { ...SERVICES.migrate, environment: ['V=2'] } }
    const file = (all: object): string => JSON.stringify({ name: 'shop', services: all, volumes: { db: {} } })
    shop.write({ 'compose.yaml': file(services) })
    await shop.succeed('deploy --no-rehearse')
    await shop.succeed('stack rollback --keep-data shop')
    shop.write({ 'compose.yaml': file(SERVICES) })
    await shop.succeed('deploy --no-rehearse --keep-data')
    t.deepEqual(shop.runs, ['1', '2'])
  },
)

testShop(
  'after an automatic rollback, scheduled updates wait until a deploy ends the problem',
  async (t, shop, sim) => {
    await shop.succeed('protect --updates *\t*\t*\t*\t* --min-age 0')
    await shop.succeed('deploy')
    t.is((await shop.at('2web').run('deploy')).status, 1)
    t.regex(await shop.status(), /another release's shop_migrate has run.*--keep-data.*rollback --with-data shop \d/s)
    const digest = sim.registry.publish(IMAGE, { files: { '/release': 'next' } })
    const isUpdated = (): boolean => sim.service('shop_web')!.spec!.task!.container!.image.endsWith(digest)
    await sim.clock.sleep(200_000)
    t.false(isUpdated())
    t.regex(await shop.at('1').refusal('deploy'), /--keep-data.*shoal stack rollback --with-data shop \d/s)
    await shop.succeed('deploy --keep-data')
    await sim.until('the update has ended', () => isUpdated() && !runningDeployment(sim.view(), 'shop'), 600_000)
    t.regex(await shop.status(), /No problems/)
  },
)

testShop(
  'after a failover to data that lacks a job, the next deploy runs it',
  async (t, shop, sim) => {
    shop.define({}, { 'shoal.standby': '1h' })
    await shop.succeed('deploy')
    await sim.clock.sleep(60_000)
    await shop.at('2').succeed('deploy')
    const volume = () => sim.view().byName('volume', GROUP)!
    const { home } = volume()
    const [lost, other] = sim.hosts.toSorted((a, b) => Number(b.nodeId === home) - Number(a.nodeId === home))
    void lost!.powerOff(3_600_000)
    const run = (line: string) => shop.run(line, { host: other!.name })
    await sim.clock.sleep(90_000)
    await shop.succeed(`volume failover --force ${GROUP}`, { host: other!.name })
    await sim.clock.sleep(30_000)
    t.is(shop.state(), '2 on 1')
    t.regex((await run('stack status shop')).stdout, /data is of revision 2 and lacks the run of shop_migrate/)
    t.is((await run('deploy')).status, 0)
    t.is(shop.state(), '2 on 2')
    t.notRegex((await run('stack status shop')).stdout, /shop_migrate has run|lacks the run/)
  },
  { hosts: ['m1', 'm2', 'm3'] },
)

testShop(
  "a rebuild's restore runs the jobs that the data lacks first, and opens if one fails",
  async (t, shop, sim) => {
    await backUpAndMigrate(shop)
    /** Stores the run with which a rebuilt swarm begins. */
    const restoreAsRebuild = async (id: string): Promise<void> => {
      await sim.leaderStore().update((tx) => {
        const job = tx.get('backupJob', volumeJobId(GROUP))!
        const restore = RestoreSource.create({ volume: GROUP, isOfRebuild: true })
        tx.update('backupJob', withRun(job, BackupRun.create({ id, started: tx.now, target: 'main', restore })))
      })
      await sim.until('the server has started', () => shop.starts.length > 0, 600_000)
      await sim.clock.sleep(30_000)
    }
    await restoreAsRebuild('first')
    t.deepEqual(shop.starts.splice(0), ['2 on 2'])
    shop.isJobBroken = true
    await restoreAsRebuild('second')
    t.deepEqual(shop.starts, ['2 on 1'])
  },
)
