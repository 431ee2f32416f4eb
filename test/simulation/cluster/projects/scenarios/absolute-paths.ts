// Absolute paths, and their import into volumes (docs/reference/projects.md).
import { ONE_OFF_COMMAND, oneOffContainers } from '../containers.js'
import { DATA_ROLLBACK, GROUP, NO_SERVICES, PROTECT, ROLLBACK, STACK, scenario } from './scripted-project.js'

const HOST_PATH = '/srv/shop/db:/data/host'
const UPLOADS = './uploads:/data/uploads'
const IMPORT = 'protect --import /srv/shop/db'
const IMPORT_ENDS = /Remove the import of \/srv\/shop\/db/
const SERVER = { mounts: [HOST_PATH] }
const WITH_JOB = { migrate: { ...SERVER, kind: 'job' }, web: { ...SERVER, dependsOn: 'migrate' } } as const
const RESTARTED = /using its stack.*shop_migrate +Restarting\n *Service shop_migrate +Started/s

scenario(
  'an absolute path is on the host on which `compose down` has left the volumes, through any manager',
  { hosts: 'm1 m2', services: { web: { mounts: [HOST_PATH, 'db:/data/named'] } } },
  async (t, shop) => {
    await shop.run('compose up -d')
    shop.write('web', '/data/named', { container: shop.sim.standaloneContainers()[0]! })
    await shop.run('compose down')
    await shop.deploy({ output: /path on m1, where the service stays/ }, { host: 'm2' })
    t.is(shop.task('web').host.name, 'm1')
  },
)

scenario(
  'after `stack rm`, a deploy through another manager finds the data of an absolute path',
  { hosts: 'm1 m2', services: { db: SERVER } },
  async (_, shop) => {
    const output = /:\/data\/host {2}path on m1,/
    await shop.deploy({ output })
    shop.write('db', '/data/host')
    await shop.run('stack rm shop', { revision: NO_SERVICES })
    await shop.deploy({ output }, { host: 'm2' })
  },
)

scenario(
  'a deploy refuses a service whose absolute path and group are on different nodes, and its remedy works',
  { hosts: 'm1 w1', services: { web: SERVER, db: { mounts: [UPLOADS] } } },
  async (_, shop) => {
    await shop.deploy()
    if (shop.task('db').host.name !== 'w1') await shop.run(`volume move ${GROUP} w1`)
    shop.define({ web: { mounts: [HOST_PATH, UPLOADS] }, db: { mounts: [UPLOADS] } })
    await shop.refuse(
      'deploy',
      /cannot run, since \/srv\/shop\/db is on m1, but volume shop_data.group is on w1.*`shoal volume move shop_data.group m1`/,
    )
    await shop.run(`volume move ${GROUP} m1`)
    await shop.deploy({ output: /Service shop_web {2}Converged/ })
  },
)

scenario(
  'an import stops the one-off containers of the services that mount the path, as a move does',
  { services: { web: SERVER } },
  async (t, shop) => {
    const oneOffs = () => oneOffContainers(shop.sim, STACK)
    await shop.deploy()
    shop.checkout.start(`service run shop_web ${ONE_OFF_COMMAND}`)
    await shop.sim.until('the one-off container runs', () => oneOffs().length === 1, 60_000)
    shop.write('web', '/data/host', { container: oneOffs()[0]! })
    await shop.run(IMPORT)
    await shop.deploy({ output: /Data \/srv\/shop\/db: stop shop_web.*Service shop_web {2}Converged/s })
    t.is(oneOffs().length, 0)
  },
)

const CHAIN = { web: SERVER, api: { ...SERVER, dependsOn: 'db' }, db: { ...SERVER, dependsOn: 'web', replicas: 2 } }

scenario(
  "after an import that has failed without a rollback, no task goes on with the host's path",
  { services: CHAIN },
  async (_, shop) => {
    const stopped = ['api', 'db']
    const converged = /Service shop_db {2}Converged/
    const fail = () => shop.run('deploy --no-rollback', { status: 1, revision: shop.inCheckout, stopped })
    const first = await shop.deploy()
    await shop.run(IMPORT)
    shop.define({ ...CHAIN, db: { ...CHAIN.db, tag: 'no-shell' } })
    await fail()
    const row = shop.write('web', '/data/host')
    await shop.run('service ps --no-trunc shop_api', { output: /it would mount \/srv\/shop\/db of the host/, stopped })
    const output = new RegExp(`${IMPORT_ENDS.source}.*${converged.source}`, 's')
    await shop.run(ROLLBACK, { revision: first, files: { [row]: null }, output })
    await fail()
    shop.write('web', '/data/host')
    shop.define(CHAIN)
    await shop.deploy({ output: new RegExp(`^(?!.*Remove the).*${converged.source}`, 's') })
  },
)

scenario(
  'a deploy that ends an import is refused while a service that it leaves has the volume',
  { services: { web: SERVER, db: SERVER } },
  async (_, shop) => {
    await shop.run(IMPORT)
    await shop.deploy()
    shop.define({ web: SERVER })
    await shop.run('protect --import none')
    await shop.refuse('deploy', /shop_db would still have \/srv\/shop\/db as volume.*--prune/)
    await shop.run('deploy --prune', { output: /Remove the import of \/srv\/shop\/db.*Service shop_web {2}Converged/s })
  },
)

scenario(
  'a rollback with data says that it ends an import, also if it removes a job that has the volume',
  { services: { web: { mounts: [UPLOADS, HOST_PATH] } } },
  async (_, shop) => {
    await shop.run(PROTECT)
    const first = await shop.deploy()
    shop.define({ ...first.services, migrate: WITH_JOB.migrate })
    await shop.run(IMPORT)
    await shop.deploy({ jobs: ['migrate'] })
    await shop.run(`${DATA_ROLLBACK} 1`, { revision: first, output: IMPORT_ENDS })
  },
)

scenario(
  "a rollback to the time before an import returns the job to the host's path too, and the next import runs it again",
  { services: WITH_JOB },
  async (t, shop) => {
    const jobs = ['migrate']
    const first = await shop.deploy({ jobs })
    await shop.run(IMPORT)
    await shop.deploy({ jobs })
    await shop.run(ROLLBACK, { revision: first, output: IMPORT_ENDS })
    const web = shop.task('web')
    await shop.run('compose restart', { jobs })
    t.false(web.isRunning)
    await shop.deploy({ jobs, output: /Copied m1:\/srv\/shop\/db.*shop_migrate +0\/1 complete/s })
  },
)

scenario(
  '`compose restart` works after a rollback that has returned the servers and their job to an imported path',
  { services: WITH_JOB },
  async (t, shop) => {
    const jobs = ['migrate']
    await shop.run(IMPORT)
    const first = await shop.deploy({ jobs })
    await shop.run('protect --import none')
    await shop.deploy({ jobs, output: IMPORT_ENDS })
    await shop.run(ROLLBACK, { revision: first, output: /the services get volume shop_\S+ again, without what/ })
    const web = shop.task('web')
    await shop.run('compose restart', { jobs, output: RESTARTED })
    t.false(web.isRunning)
  },
)

scenario(
  "`compose run` refuses a tool that would mount an imported volume while the services have the host's path",
  { services: { web: SERVER, tool: { ...SERVER, profile: 'tools' } } },
  async (_, shop) => {
    await shop.run('deploy web')
    const first = shop.revision
    await shop.run(IMPORT)
    await shop.run('deploy web')
    await shop.run(ROLLBACK, { revision: first, output: IMPORT_ENDS })
    await shop.refuse('compose run --yes --rm tool true', /have \/srv\/shop\/db as the host's path/)
  },
)
