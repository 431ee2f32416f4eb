// What the commands of a project say about a lossless failover (docs/reference/failover.md, "Lossless failover").
import test from 'ava'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import { publishImages } from './containers.js'
import { composeFile, REPOSITORY } from './project.js'

test.serial('a domain and a standby make the failover lossless, and --no-lossless restarts no task', (t) =>
  simulate({ hosts: ['m1', 'm2', 'm3'] }, async (sim) => {
    publishImages(sim)
    const db = { mounts: ['db:/data'] }
    const web = { more: { ports: ['3000:3000', '222:22'] } }
    const shop = new Checkout(sim, 'shop', { 'compose.yaml': composeFile({ name: 'shop', services: { db, web } }) })
    const refused = await shop.run('protect --no-lossless')
    t.deepEqual([refused.status, /use it with --standby/.test(refused.stderr)], [1, true])

    await shop.succeed('gateway enable')
    const summary = await shop.succeed('protect --domain web=shop.internal:3000 --size 1G --standby')
    for (const text of [/Lossless: .*--no-lossless/, /published port 222 of web/]) t.regex(summary, text)
    await shop.succeed('deploy')
    t.regex(await shop.succeed('volume ls --cluster'), /(?<!not) lossless/)
    t.regex((await shop.run('check')).stdout, /published port 222 of \w*web/)

    const taskIds = () => sim.containers().map(({ id }) => id)
    const before = taskIds()
    t.notRegex(await shop.succeed('protect --no-lossless'), /Lossless:|published port/)
    await shop.succeed('deploy')
    t.notRegex(await shop.succeed('volume ls --cluster'), /lossless/)
    t.deepEqual(taskIds(), before)

    await shop.succeed('backup target add main /mnt/backups')
    await shop.succeed('backup run shop_data.group')
    const { status, stderr } = await shop.run('volume restore --force shop_data.group')
    t.deepEqual([status, stderr, sim.view().byName('volume', 'shop_data.group')!.isArmed], [0, '', true])
  }),
)

test.serial('the first deploy replaces a standby on which a later service cannot run', (t) =>
  simulate({ hosts: ['m1', 'm2', 'm3'] }, async (sim) => {
    publishImages(sim)
    const on = (constraint: string) => ({ deploy: { placement: { constraints: [constraint] } } })
    const hostOf = (nodeId = '') => sim.view().get('node', nodeId)?.description?.hostname
    const group = () => sim.view().byName('volume', 'shop_data.group')
    const slow = { image: `${REPOSITORY}:1`, restart: 'always', healthcheck: { test: 'true', interval: '40s' } }
    const volumes = { db: {}, files: {} }
    const db = { ...slow, volumes: ['db:/data'] }
    const web = { ...slow, volumes: ['files:/data'], depends_on: { db: { condition: 'service_healthy' } } }
    const file = { name: 'shop', services: { db, web: { ...web, ...on('node.labels.web!=no') } }, volumes }
    const shop = new Checkout(sim, 'shop', { 'compose.yaml': JSON.stringify(file) })
    await shop.succeed('protect --size 1G --standby')
    const deploying = shop.succeed('deploy')
    await sim.until('the data has a standby', () => Boolean(group()?.standby))
    const first = hostOf(group()!.standby!.nodeId)
    t.is(sim.view().byName('service', 'shop_web'), null)
    await shop.succeed(`node update --label-add web=no ${first}`)
    await deploying
    t.not(hostOf(group()!.standby!.nodeId), first)
    t.true(group()!.isArmed)
  }),
)

const STORES = {
  'synchronous_commit=off': {
    command: ['postgres', '-c', 'synchronous_commit=off'],
    cause: 'has synchronous_commit=off',
    forecast: 'up to 2m30s of writes are lost, since shop_db keeps writes in memory',
    alert: /up to (\d+s|1m\d+s) of writes were lost, since shop_db kept writes in memory/,
  },
  'the defaults of Redis': {
    command: ['redis-server'],
    cause: 'has no append-only file',
    forecast: 'up to 1h3m0s of writes are lost, since shop_db keeps writes in memory',
    alert: /up to 1h1m\d+s of writes were lost, since shop_db kept writes in memory/,
  },
  'a Redis that may never save': {
    command: ['redis-server', '--save', '60', '1000'],
    cause: 'has no append-only file',
    forecast: 'up to 2m0s of writes are lost, and all that shop_db keeps only in memory',
    alert: /last snapshot were lost, and all that shop_db kept only in memory/,
  },
}

for (const [name, { command, cause, forecast, alert }] of Object.entries(STORES))
  test.serial(`with ${name}, no command calls the failover lossless, and the bound includes the store`, (t) =>
    simulate({ hosts: ['m1', 'm2', 'm3'] }, async (sim) => {
      publishImages(sim)
      const services = { db: { mounts: ['db:/data'], more: { command } }, web: { port: 3000 } }
      const shop = new Checkout(sim, 'shop', { 'compose.yaml': composeFile({ name: 'shop', services }) })
      await shop.succeed('gateway enable')
      const summary = await shop.succeed(
        'protect --domain web=shop.internal:3000 --size 1G --standby --failover-after 20s',
      )
      t.regex(summary, new RegExp(`the last writes to db, which ${cause}`))
      t.regex(await shop.succeed('deploy'), new RegExp(`stack shop returns after .*${forecast}`))
      t.regex(await shop.succeed('node what-if'), new RegExp(forecast))
      t.regex(await shop.succeed('volume ls --cluster'), /not lossless/)
      t.regex((await shop.run('check')).stdout, new RegExp(`shop_db ${cause}.*for shop_db, (remove|add)`, 's'))

      const volume = () => sim.view().byName('volume', 'shop_data.group')!
      await sim.clock.sleep(5000)
      await sim.host(volume().home)!.powerOff(40_000)
      t.like(volume().lastFailover, { isAutomatic: true, isLossless: false })
      t.regex(sim.problems().find(({ kind }) => kind === 'volume_failed_over')!.cause, alert)
    }),
  )

test.serial('the responses of a stack wait while it shares a network with the data', (t) =>
  simulate({ hosts: ['m1', 'm2', 'm3'] }, async (sim) => {
    publishImages(sim)
    const command = ['redis-server', '--appendonly', 'yes', '--appendfsync', 'always']
    const services = { db: { mounts: ['db:/data'], more: { command } } }
    const shop = new Checkout(sim, 'shop', { 'compose.yaml': composeFile({ name: 'shop', services }) })
    await shop.succeed('gateway enable')
    await shop.succeed('protect --size 1G --standby')
    await shop.succeed('deploy')
    await shop.succeed(
      `service create --detach --name site --label shoal.domain=site.internal:80 ${REPOSITORY}:1 sleep 1d`,
    )
    const waits = (): boolean[] =>
      sim.hosts.map(({ proxy }) =>
        proxy.targets.some((v) => v.isArmed && v.serviceIds.includes(sim.service('site')!.id)),
      )
    for (const [flag, isShared] of [
      ['add', true],
      ['rm', false],
    ] as const) {
      await shop.succeed(`service update --detach --network-${flag} shop_default site`)
      await sim.clock.sleep(60_000)
      t.deepEqual(waits(), [isShared, isShared, isShared])
      t.regex(await shop.succeed('volume ls --cluster'), isShared ? /armed, lossless/ : /not lossless/)
    }
  }),
)
