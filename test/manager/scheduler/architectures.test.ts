// A simulated cluster of both architectures: w1 and w3 are ARM64, and w2 is x86-64.
import { DeployedService, Placement, StepDependency } from '#proto'
import { replicaCount } from '../../../src/manager/objects/index.js'
import { standbyObstacle } from '../../../src/manager/volume-model/standby-placement.js'
import { VolumeIndex } from '../../../src/manager/volume-model/volume-index.js'
import {
  deployStack,
  type ServiceOptions,
  serviceSpec,
  untilAvailable,
  updateService,
} from '../../simulation/cluster/commands.js'
import { GROUP, PLAIN, refuses, type Shop, STANDBY, scripted, spec } from '../volumes/shop.js'

const GLOBAL = { mode: { global: {} } }

/** The options of a service whose image has these architectures. */
const imageFor = (...architectures: string[]): ServiceOptions => ({
  task: {
    placement: Placement.create({ platforms: architectures.map((architecture) => ({ os: 'linux', architecture })) }),
  },
})

async function mixArchitectures(shop: Shop): Promise<void> {
  for (const host of ['w1', 'w3']) await shop.describe(host, { platform: { os: 'linux', architecture: 'aarch64' } })
}

const tasksOf = ({ sim }: Shop, service: string) => sim.view().tasksOfService(sim.service(service)!.id)
const nodesOf = (shop: Shop, service: string): string[] =>
  [...new Set(tasksOf(shop, service).map((task) => task.nodeId))].sort()

scripted('no mode gives a task to a node for which there is no image', async (t, shop) => {
  await mixArchitectures(shop)
  const modes = { web: { replicas: 4 }, agent: GLOBAL, job: { mode: { globalJob: {} } } }
  for (const [name, mode] of Object.entries(modes)) {
    await shop.createService(name, { ...mode, ...imageFor('arm64') })
    t.deepEqual(nodesOf(shop, name), ['w1', 'w3'], name)
  }
  await untilAvailable(shop.sim, 'agent')
  t.is(replicaCount(shop.sim.view(), shop.sim.service('agent')!), 2)
  await shop.createService('nowhere', { ...GLOBAL, ...imageFor('s390x') })
  t.regex(tasksOf(shop, 'nowhere')[0]!.status!.err, /unsupported platform/)
})

scripted(
  'a global service follows an image with more architectures, and loses no task to one with fewer',
  async (t, shop) => {
    await mixArchitectures(shop)
    await shop.createService('agent', { ...GLOBAL, ...imageFor('amd64') })
    for (const architectures of [['amd64', 'arm64'], ['amd64']]) {
      await updateService(shop.sim, 'agent', () => serviceSpec('agent', { ...GLOBAL, ...imageFor(...architectures) }))
      await shop.sim.clock.sleep(60_000)
      t.deepEqual(shop.hostsOf('agent'), ['w1', 'w2', 'w3'])
    }
  },
)

scripted('platforms that are added or removed restart no task on a node that has one of them', async (t, shop) => {
  await shop.createService('web', { replicas: 2 })
  const ids = () =>
    tasksOf(shop, 'web')
      .map(({ id }) => id)
      .sort()
  const before = ids()
  for (const image of [imageFor('amd64'), {}]) {
    await updateService(shop.sim, 'web', () => serviceSpec('web', { replicas: 2, ...image }))
    await shop.settle()
    t.deepEqual(ids(), before)
  }
})

scripted('the standby and the failover are on a node that can run the image', async (t, shop) => {
  await mixArchitectures(shop)
  await shop.start('db', { ...STANDBY, 'shoal.failover.max-loss': '10m' }, imageFor('arm64'))
  await shop.untilStandby()
  const { home, standby } = shop.volume()
  t.deepEqual([home, standby!.nodeId].sort(), ['w1', 'w3'])
  await refuses(t, shop, /linux\/arm64 wanted, it is linux\/amd64/, () => shop.beginMove(GROUP, 'w2'))
  await shop.sim.clock.sleep(30_000)
  await shop.lose(home)
  await shop.sim.until('it has failed over', () => shop.hostsOf('shop_db').includes(standby!.nodeId), 180_000)
  await shop.sim.clock.sleep(60_000)
  t.deepEqual(shop.data('db'), [1])
  t.not(shop.volume().standby?.nodeId, 'w2')
})

scripted(
  "a standby cannot take over, and is replaced, when a new image lacks its node's architecture",
  async (t, shop) => {
    await mixArchitectures(shop)
    await shop.disconnect('w3')
    await shop.start('db', STANDBY, imageFor('arm64'))
    await shop.put('db', STANDBY, imageFor('arm64', 'amd64'))
    await shop.untilStandby()
    t.is(shop.volume().standby?.nodeId, 'w2')
    await shop.reconnect('w3')
    await shop.put('db', STANDBY, imageFor('arm64'))
    t.regex(standbyObstacle(shop.sim.view(), new VolumeIndex(shop.sim.view()), shop.volume())!, /linux\/arm64 wanted/)
    await shop.skip(30 * 60_000)
    await shop.sim.until('w3 has the standby', () => shop.volume().standby?.nodeId === 'w3', 120_000)
    t.regex(await shop.put('db', STANDBY, imageFor('amd64')), /is on w1, whose architecture the image does not support/)
  },
)

scripted("a group's home can run the images of all its services, also of those that start later", async (t, shop) => {
  await mixArchitectures(shop)
  const services = [
    DeployedService.create({ spec: spec('db', PLAIN, imageFor('amd64', 'arm64')) }),
    DeployedService.create({
      spec: spec('files', PLAIN, imageFor('amd64')),
      dependencies: [StepDependency.create({ name: 'shop_db', condition: 'service_healthy' })],
    }),
  ]
  t.is((await deployStack(shop.sim, 'shop', [], { services })).error, '')
  t.is(shop.volume().home, 'w2')
  await shop.sim.clock.sleep(60_000)
  await refuses(t, shop, /no node meets .*node.platform.arch!=aarch64/, () =>
    shop.put('cache', PLAIN, imageFor('arm64')),
  )
})
