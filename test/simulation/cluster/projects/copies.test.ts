import { servicesOf } from '../../../../src/manager/deploys/stacks/steps.js'
import type { Container } from '../model/container.js'
import { Checkout } from '../operator/checkout.js'
import type { Simulation } from '../simulation.js'
import { remainsOf } from './copy-remains.js'
import { composeFile, type Project } from './project.js'
import { testOn } from './test-on.js'

const COPY = 'deploy -p staging --copy-of shop'
const checkout = (sim: Simulation, project: Omit<Project, 'name'>, files: Record<string, string> = {}) =>
  new Checkout(sim, 'shop', { 'compose.yaml': composeFile({ name: 'shop', ...project }), ...files })
const task = (sim: Simulation, service: string): Container => sim.containers(service)[0]!
const refusal = async (project: Checkout, line: string, options = {}): Promise<string> => {
  const { status, stderr } = await project.run(line, options)
  return status === 1 ? stderr : `exit status ${status}`
}

testOn('m1 w1', "a copy runs the checkout on production's data, stays sealed, and is removed whole", async (t, sim) => {
  const services = {
    db: {
      mounts: ['db:/db', './app.conf:/etc/app/app.conf'],
      port: 5432,
      secret: true,
      more: { container_name: 'db1' },
    },
    cron: { kind: 'scheduled job' },
    agent: { more: { privileged: true } },
  } as const
  const files = { 'app.conf': 'one', 'token.txt': 'token' }
  const project = checkout(sim, { services, volumes: { db: { name: 'pgdata' } } }, files)
  const staging = (): string =>
    ['/db/row', '/etc/app/app.conf'].map((p) => task(sim, 'staging_db').files.read(p)).join(' ')
  await project.succeed('gateway enable')
  await project.succeed('protect --size 256M --no-rehearse --standby --backup daily --domain db=shop.internal:80')
  await project.succeed('deploy')
  const production = task(sim, 'shop_db')
  production.files.write('/db/row', 'first')

  t.regex(
    await project.succeed(COPY),
    /Without the service agent, since it has access .*Without the published ports of db.*Copied the data that shop had at/s,
  )
  t.is(staging(), 'first one')
  t.not(task(sim, 'staging_db').host, production.host, "it is on the standby's node")
  const [{ spec }, ...others] = servicesOf(sim.view(), 'staging') as [ReturnType<typeof servicesOf>[number]]
  t.deepEqual([others, spec!.endpoint!.ports], [[], []])
  t.notRegex(JSON.stringify(spec), /shoal\.(domain|backup|standby|restore-points|failover)|pgdata"(?<!staging_pgdata")/)
  t.true(sim.view().byName('network', 'staging_default')!.spec!.internal)
  t.notRegex((await project.run('check')).stdout, /staging/)

  task(sim, 'staging_db').files.write('/db/row', 'test')
  const { id } = task(sim, 'staging_db')
  await project.succeed('deploy -p staging')
  t.is(task(sim, 'staging_db').id, id)
  for (const change of [
    '--publish-add 81:80',
    '--network-add shop_default',
    '--mount-add src=pgdata,dst=/x',
    '--label-add shoal.domain=shop.internal',
  ])
    t.regex(await refusal(project, `service update ${change} staging_db`), /staging is a sealed copy/, change)
  t.regex(await refusal(project, 'service update --network-add staging_default shop_db'), /outside the copy/)
  t.regex(await refusal(project, 'deploy --copy-of staging'), /shop exists, and is no copy/)

  await project.succeed('deploy -p staging --open --domain db=staging.internal:80')
  const present = () => sim.view().byName('service', 'staging_db')!.spec!
  t.deepEqual([present().task!.networks.length, staging()], [2, 'test one'])
  production.files.write('/db/row', 'second')
  project.write({ 'app.conf': 'two' })
  t.regex(await project.succeed(COPY), /^Remove the services and the present data of the copy staging/m)
  t.deepEqual([present().task!.networks.length, staging()], [1, 'second two'])
  t.is(present().annotations!.labels['shoal.domain'], 'staging.internal:80')

  await project.succeed('stack rm --volumes staging')
  await sim.until('nothing is left', () => remainsOf(sim, 'staging').length === 0, 30_000)
  t.is(task(sim, 'shop_db'), production)
  t.is(production.files.read('/etc/app/app.conf'), 'one')
})

testOn('m1', 'what cannot be sealed or copied is refused by name, and a deployer needs both stacks', async (t, sim) => {
  const db = { mounts: ['db:/db'] }
  const project = checkout(sim, { services: { db } })
  await project.succeed('deploy')
  t.regex(await refusal(project, COPY), /shop_data.group has no size.*shoal protect --size/)
  await project.succeed('protect --size 256M --no-rehearse --restore-points 1h')
  await project.succeed('deploy')

  const more = { privileged: true, network_mode: 'host', cap_add: ['SYS_ADMIN'] }
  checkout(sim, {
    services: { db, agent: { mounts: ['/var/run/docker.sock:/s', '/etc/localtime:/etc/localtime', 'db:/db'], more } },
  })
  const reasons = await refusal(project, COPY)
  for (const reason of [/network host is outside/, /mounts \/var\/run\/docker.sock/, /privileged gives/, /SYS_ADMIN/])
    t.regex(reasons, reason)
  t.notRegex(reasons, /localtime/)
  checkout(sim, { services: { db: { ...db, more: { deploy: { resources: { reservations: { memory: '1000g' } } } } } } })
  t.regex(await refusal(project, COPY), /no node can have staging_data.group.*memory/)
  t.deepEqual(remainsOf(sim, 'staging'), [])

  checkout(sim, { services: { db } })
  await project.succeed('access enable --ssh-only')
  await project.succeed('user create half --role deployer --stack staging')
  await project.succeed('user create ci --role deployer --stack staging --stack shop')
  t.regex(await refusal(project, COPY, { user: 'half' }), /not a deployer of stack shop/)
  await project.succeed('stack quota set staging --volume-size 128M')
  t.regex(await refusal(project, COPY, { user: 'ci' }), /exceed its quota/)
  await project.succeed('stack quota set staging --volume-size 256M')
  task(sim, 'shop_db').files.write('/db/row', 'early')
  await sim.clock.sleep(70_000)
  task(sim, 'shop_db').files.write('/db/row', 'late')
  await project.succeed(`${COPY} --point latest`, { user: 'ci' })
  t.is(task(sim, 'staging_db').files.read('/db/row'), 'early')

  await project.succeed('stack rm staging')
  t.regex((await project.run('status')).stdout, /staging.*copy of shop without services/)
  await project.succeed('stack rm --volumes staging', { user: 'half' })
  t.deepEqual(remainsOf(sim, 'staging'), [])
})
