// Which images a deploy gives the services, and deploys beside updates, stops and signals (docs/reference/projects.md).
import { servicesOf } from '../../../../../src/manager/deploys/stacks/steps.js'
import { Checkout } from '../../operator/checkout.js'
import { composeFile, EVERY_MINUTE, REPOSITORY } from '../project.js'
import { settle } from '../settle.js'
import { APP, MIGRATED_APP, releaseOf } from './releases.js'
import { GROUP, PROTECT, STACK, scenario } from './scripted-project.js'

const SCHEDULE = `${PROTECT} --updates ${EVERY_MINUTE} --min-age 0`
const jobs = ['migrate']

scenario(
  'a deploy undoes `service update --image`, also for a service that keeps its image',
  { services: { web: { more: { pull_policy: 'missing' } } } },
  async (_, shop) => {
    const first = await shop.deploy()
    const revision = { ...first, services: { web: { tag: '4' } } }
    await shop.run(`service update --image ${REPOSITORY}:4 shop_web`, { revision })
    await shop.deploy({ output: /Service shop_web {2}Updating/ })
  },
)

scenario('an image for another platform restarts no service', { services: { web: APP } }, async (_, shop) => {
  await shop.deploy()
  shop.releases.publish('v0', ['amd64', 'arm64'])
  await shop.deploy({ keepsContainers: true })
})

const BUILT = {
  web: { build: 'named', mounts: ['schema:/schema'], replicas: 2 },
  worker: { replicas: 2, more: { image: 'shop-image' } },
} as const
const BUILD_CONTEXT = { './app/Dockerfile': `FROM ${REPOSITORY}:1\nCOPY . /app`, './app/release': 'v0' }

scenario(
  'the build of a copy does not reach its source',
  { services: BUILT, files: BUILD_CONTEXT },
  async (t, shop) => {
    const { sim } = shop
    await shop.run(PROTECT)
    const revision = await shop.deploy()
    const branch = new Checkout(sim, 'branch', {
      ...BUILD_CONTEXT,
      './app/release': 'v1',
      'compose.yaml': composeFile({ name: STACK, services: BUILT }),
      'compose.shoal.yaml': shop.read('compose.shoal.yaml'),
    })
    const line = 'deploy --yes -p staging --copy-of shop --data copy'
    t.notRegex(await shop.check(line, await branch.run(line), { revision }), /failed to copy|not removed yet/)
    t.deepEqual(
      [...sim.containers('staging_web'), ...sim.containers('staging_worker')].map(releaseOf),
      Array(4).fill('v1'),
    )
    const network = sim.view().byName('network', 'staging_default')!
    t.true(network.spec!.internal)
    for (const { spec } of servicesOf(sim.view(), 'staging')) {
      const { networks, container } = spec!.task!
      t.deepEqual([networks.map(({ target }) => target), spec!.endpoint?.ports ?? []], [[network.id], []])
      t.true(container!.mounts.every(({ source }) => source.startsWith('staging_')))
      t.notRegex(
        JSON.stringify(spec),
        /"shoal\.(domain|backup|standby|failover|restore-points|schedule|address-job|dump)/,
      )
    }
    await shop.run('deploy worker', { keepsContainers: true })
  },
)

scenario(
  'a deploy does not undo a scheduled update that has ended while its command was running',
  { services: MIGRATED_APP },
  async (t, shop) => {
    await shop.run(SCHEDULE)
    await shop.deploy({ jobs, files: { 'schema/version': 'v0' } })
    const update = async (): Promise<void> => {
      shop.releases.publish('v1')
      await shop.awaitUpdate()
      await settle(shop.sim, 0)
    }
    let updating: Promise<void> | undefined
    const onRequest = (request: string): Promise<void> | undefined => {
      if (/^POST .*\/deployments$/.test(request)) updating ??= update()
      return updating
    }
    await shop.deploy({ jobs, files: { 'schema/version': 'v1' } }, { onRequest })
    t.is(shop.revision.release, 'v1')
  },
)

scenario(
  'a scheduled update passes after a restore has brought back earlier files of a path',
  { services: { web: { ...APP, mounts: ['./conf:/etc/app/conf'] } }, files: { './conf/main.conf': 'main' } },
  async (_, shop) => {
    await shop.run(SCHEDULE)
    await shop.deploy()
    const files = { './conf/main.conf': 'two' }
    shop.checkout.write(files)
    await shop.deploy({ files })
    const [point] = (await shop.run(`volume points -q ${GROUP}`)).split('\n')
    await shop.run(`volume restore --force --point ${point} ${GROUP}`, { files: { './conf/main.conf': 'main' } })
    shop.releases.publish('v1')
    await shop.awaitUpdate()
    const output = /\.\/conf keeps other files than the revision's/
    await shop.run('stack wait shop', { revision: shop.inCheckout, output })
  },
)

scenario(
  'a deploy that needs a stopped service is refused before its migration runs, and that of a stopped project succeeds',
  { services: { ...MIGRATED_APP, worker: { ...APP, dependsOn: 'web' } } },
  async (_, shop) => {
    const output = /is deployed: using its stack/
    const stopped = ['web', 'worker']
    await shop.deploy({ jobs, files: { 'schema/version': 'v0' } })
    await shop.run('compose stop web', { stopped: ['web'], output })
    shop.releases.publish('v1')
    const refusal = /shop_worker depends on shop_web, which is stopped/
    await shop.run('deploy', { status: 1, stopped: ['web'], keepsContainers: true, output: refusal })
    await shop.run('compose stop', { stopped, output })
    await shop.deploy({ stopped, output: /nothing runs/ })
    await shop.run('compose start', { jobs, files: { 'schema/version': 'v1' }, output })
  },
)

scenario('after Ctrl-C, a deploy says that it goes on', { services: { web: {} } }, async (_, shop) => {
  const command = shop.checkout.start('deploy --yes')
  await shop.sim.until('the service exists', () => shop.sim.service('shop_web'), 60_000)
  command.interrupt()
  const output = /To cancel it: shoal stack cancel shop/
  await shop.check('deploy', await command.ended, { status: 130, revision: shop.inCheckout, output })
})

scenario(
  'the protection of a project says that its automatic failover waits for managers',
  { hosts: 'm1 w1', services: { web: { mounts: ['./data:/data/all'] } }, files: { './data/db/seed': 'seed' } },
  async (_, shop) => {
    await shop.run(`${PROTECT} --standby`)
    await shop.deploy()
    await shop.sim.clock.sleep(30_000)
    const output = /"Reason": "it fails over automatically once it is deployed with three managers"/
    await shop.run(`volume inspect --cluster ${GROUP}`, { output })
  },
)
