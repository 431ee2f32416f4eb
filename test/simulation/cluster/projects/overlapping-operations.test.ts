import { activeBackupRun } from '../../../../src/manager/objects/index.js'
import { closingDeployment } from '../../../../src/manager/project-policy/index.js'
import { BackupOperations } from '../model/backup-node.js'
import { WEBHOOK_URL } from '../model/receiver.js'
import { Checkout } from '../operator/checkout.js'
import type { Simulation } from '../simulation.js'
import { composeFile, type Project, REPOSITORY } from './project.js'
import { testOn } from './test-on.js'

const MINUTE_MS = 60_000
/** The schedule has tabs, since command lines are split at spaces. */
const UPDATES = '--updates *\t*\t*\t*\t* --min-age 0'
const DB = { mounts: ['db:/db'] }

async function deployed(sim: Simulation, project: Project, flags = ''): Promise<Checkout> {
  const checkout = new Checkout(sim, project.name, { 'compose.yaml': composeFile(project) })
  await checkout.succeed(`protect --size 256M --no-rehearse ${flags}`.trim())
  await checkout.succeed('deploy')
  return checkout
}

const publish = (sim: Simulation, tag: string): unknown =>
  sim.registry.publish(`${REPOSITORY}:${tag}`, { files: { '/RELEASE': 'new' } })
const isUpdated = (sim: Simulation, service: string): boolean =>
  sim.containers(service)[0]?.files.read('/RELEASE') === 'new'
const alerts = (sim: Simulation): string[] =>
  sim.receiver.notifications.flatMap(({ status, kind, cause }) => (status === 'firing' ? `${kind}: ${cause}` : []))

testOn(
  'm1',
  'a hung rehearsal holds up no other stack, and a hung migration is undone without an alert of its outage',
  async (t, sim) => {
    const services = {
      db: DB,
      migrate: { kind: 'job', dependsOn: 'db' },
      web: { tag: '2', dependsOn: 'migrate' },
    } as const
    const shop = await deployed(sim, { name: 'shop', services }, UPDATES)
    await deployed(sim, { name: 'blog', services: { db: { ...DB, tag: '3' } } }, UPDATES)
    await shop.succeed(`alert add ops --webhook ${WEBHOOK_URL}`)
    sim.programs.push(({ service, files }) => {
      if (!service.endsWith('_migrate') || files.read('/RELEASE') !== 'new') return undefined
      return { runMs: service === 'shop_migrate' ? 1000 * MINUTE_MS : 3 * MINUTE_MS }
    })
    publish(sim, '1')
    await sim.until(
      'the rehearsal runs',
      () => sim.containers().some((c) => /rehearsal.*migrate/.test(c.service)),
      3 * MINUTE_MS,
    )
    publish(sim, '3')
    await sim.until('blog is updated', () => isUpdated(sim, 'blog_db'), 2.8 * MINUTE_MS)
    await sim.until('shop is closed', () => closingDeployment(sim.view(), 'shop') !== undefined, 5 * MINUTE_MS)
    await sim.clock.sleep(9.5 * MINUTE_MS)
    t.true(isUpdated(sim, 'shop_migrate'))
    await sim.until('the update has failed', () => alerts(sim).length > 1, 5 * MINUTE_MS)
    t.like(
      alerts(sim).map((text) => text.split(':')[0]),
      { 0: 'image_updated', 1: 'image_update_failed', length: 2 },
    )
    t.regex(alerts(sim)[1]!, /The data is as before.*shop_migrate: timeout/)
    t.false(isUpdated(sim, 'shop_db'))
    t.is(sim.containers('shop_web').length, 1)
  },
)

testOn(
  'm1',
  'a second cancel does nothing, and a forced one opens a stack whose earlier revision does not start',
  async (t, sim) => {
    const project = (tag: string): Project => ({
      name: 'shop',
      services: {
        db: { ...DB, tag, more: { healthcheck: { test: 'true' } } },
        web: { more: { depends_on: { db: { condition: 'service_healthy' } } } },
      },
    })
    const shop = await deployed(sim, project('1'))
    sim.programs.push(({ service }) => (service === 'shop_db' ? { startMs: 1000 * MINUTE_MS } : undefined))
    shop.write({ 'compose.yaml': composeFile(project('2')) })
    const deploy = shop.start('deploy --rehearse')
    await sim.until('the update runs', () => sim.containers('shop_db')[0]?.image.includes(':2') ?? false, 5 * MINUTE_MS)
    for (const _ of [1, 2]) t.regex(await shop.succeed('stack cancel shop'), /shoal stack cancel --force shop/)
    t.regex((await shop.run('deploy --wait-timeout 5')).stderr, /shoal stack cancel --force shop/)
    t.is(sim.containers('shop_web').length, 1, 'a rollback waits only two minutes for a dependency')
    t.regex(await shop.succeed('stack cancel --force shop'), /The data is as before.*shop_db .* was not ready yet/s)
    t.is((await deploy.ended).status, 1)
    t.regex(sim.containers('shop_db')[0]!.image, /:1/)
  },
)

testOn(
  'm1',
  'a deploy interrupts a dump, whose backup is repeated; a scheduled update waits for it',
  async (t, sim) => {
    const project = (tag: string): Project => ({
      name: 'shop',
      services: { db: { ...DB, tag, more: { deploy: { labels: { 'shoal.dump': 'dump 100' } } } } },
    })
    const shop = await deployed(sim, project('1'), UPDATES)
    await shop.succeed('backup target add main /mnt/b')
    const { answers, received } = sim.state(BackupOperations)
    const sent = (): string =>
      received
        .flatMap(({ operation }) => (['backupVolume', 'saveDump', 'cancel'] as const).filter((kind) => operation[kind]))
        .join(' ')
    const beginBackup = async (): Promise<ReturnType<Checkout['start']>> => {
      received.length = 0
      answers.saveDump = null
      const command = shop.start('backup run shop_data.group')
      await sim.until('the dump runs', () => sent().endsWith('saveDump'), 3 * MINUTE_MS)
      return command
    }

    const interrupted = await beginBackup()
    shop.write({ 'compose.yaml': composeFile(project('2')) })
    const deploy = shop.start('deploy --rehearse')
    await sim.until('the dump is cancelled', () => sent().endsWith('cancel'), 3 * MINUTE_MS)
    t.is(
      activeBackupRun(sim.view().get('backupJob', 'volume/shop_data.group'))?.waitingFor,
      'stack shop is being deployed',
    )
    delete answers.saveDump
    t.deepEqual([(await deploy.ended).status, (await interrupted.ended).status], [0, 0])
    t.is(sent(), 'backupVolume saveDump cancel backupVolume saveDump')

    const awaited = await beginBackup()
    publish(sim, '2')
    await sim.clock.sleep(3 * MINUTE_MS)
    t.deepEqual([isUpdated(sim, 'shop_db'), sent()], [false, 'backupVolume saveDump'])
    delete answers.saveDump
    t.is((await awaited.ended).status, 0)
    await sim.until('shop is updated', () => isUpdated(sim, 'shop_db'), 3 * MINUTE_MS)
  },
)

testOn('m1 w1 w2', "a copy leaves the standby's node to production, or says that it does not", async (t, sim) => {
  const more = { deploy: { resources: { reservations: { memory: '10G' } } } }
  const shop = await deployed(sim, { name: 'shop', services: { db: { ...DB, more } } }, '--standby')
  const volume = (stack: string) => sim.view().byName('volume', `${stack}_data.group`)!
  t.notRegex(await shop.succeed('deploy -p first --copy-of shop'), /fail over/)
  t.not(volume('first').home, volume('shop').standby!.nodeId)
  t.regex(await shop.succeed('deploy -p second --copy-of shop'), /WARNING.*production needs to fail over/)
})

testOn(
  'm1',
  'a rehearsal names a stopped service, and a failed rollback the data of its own target',
  async (t, sim) => {
    const project = (tag: string): Project => ({
      name: 'shop',
      services: { db: DB, web: { tag, mounts: ['web:/web'] } },
    })
    const shop = await deployed(sim, project('1'))
    shop.write({ 'compose.yaml': composeFile(project('2')) })
    await shop.succeed('deploy')
    sim.programs.push(({ service }) => (service === 'shop_web' ? { runMs: 100, exitCode: 1 } : undefined))
    t.regex((await shop.run('stack rollback --keep-data shop')).stderr, /shoal stack rollback --with-data shop 1$/m)

    await shop.succeed('compose stop web')
    shop.write({ 'compose.yaml': composeFile(project('3')) })
    t.regex(await shop.succeed('deploy --rehearse'), /Not verified: shop_web: it is stopped/)
  },
)
