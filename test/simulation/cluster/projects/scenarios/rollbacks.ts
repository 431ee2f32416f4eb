// What a rollback returns: specifications, jobs, files and labels (docs/reference/project-rollbacks.md).
import { BROKEN } from '../project.js'
import { MIGRATED_APP } from './releases.js'
import { DATA_ROLLBACK, PROTECT, ROLLBACK, type ScriptedProject, scenario } from './scripted-project.js'

const CONF = { mounts: ['./conf:/etc/app/conf'] }
const FIRST_CONF = { './conf/main.conf': 'main', './conf/extra/more.conf': 'more' }
const SECOND_CONF = { './conf/main.conf': 'v2' }
const CONF_WITH_JOB = { migrate: { ...CONF, kind: 'job', env: true }, web: { ...CONF, dependsOn: 'migrate' } } as const
const ADDRESS_JOB = { kind: 'address job', env: true } as const
const jobs = ['migrate']

/** Gives the gateway a public address, deploys two versions, and returns to the first. */
async function rollBackAddressJob(shop: ScriptedProject, line: string): Promise<void> {
  await shop.run('gateway enable')
  await shop.run('node update --label-add shoal.public-address=203.0.113.1 m1')
  const first = await shop.deploy()
  shop.setVersion('2')
  await shop.deploy()
  await shop.run(line, { revision: first })
}

scenario(
  'a rollback returns an address job to its earlier specification',
  { services: { dns: ADDRESS_JOB } },
  (_, shop) => rollBackAddressJob(shop, ROLLBACK),
)

scenario(
  'a rollback with data keeps the address job',
  { services: { db: { env: true, mounts: ['db:/data/named'] }, dns: ADDRESS_JOB } },
  async (_, shop) => {
    await shop.run(PROTECT)
    await rollBackAddressJob(shop, DATA_ROLLBACK)
  },
)

scenario(
  'a rollback with data returns to the earlier job, and the next deploy does not repeat the migration',
  { services: MIGRATED_APP },
  async (_, shop) => {
    await shop.run(`${PROTECT} --updates notify`)
    const first = await shop.deploy({ jobs, files: { 'schema/version': 'v0' } })
    shop.releases.publish('v1')
    await shop.run('deploy --pull', { jobs, files: { 'schema/version': 'v1' } })
    await shop.run(DATA_ROLLBACK, { revision: first, files: { 'schema/version': 'v0' } })
    await shop.deploy({ revision: first, keepsContainers: true })
  },
)

scenario(
  'a rollback brings back the files of a writable path that a job mounts too',
  { services: CONF_WITH_JOB, files: FIRST_CONF },
  async (_, shop) => {
    await shop.deploy({ jobs })
    shop.checkout.write(SECOND_CONF)
    shop.setVersion(BROKEN)
    await shop.run('deploy', { status: 1, jobs, output: /failed and was rolled back/ })
  },
)

scenario(
  'a deploy without a rollback says which files have changed, and `stack rollback` undoes that although only a job differs',
  { services: CONF_WITH_JOB, files: FIRST_CONF },
  async (_, shop) => {
    const first = await shop.deploy({ jobs })
    shop.checkout.write(SECOND_CONF)
    shop.setVersion(BROKEN)
    const output = /\.\/conf has the new files/
    await shop.run('deploy --no-rollback', { status: 1, revision: shop.inCheckout, files: SECOND_CONF, jobs, output })
    await shop.run(ROLLBACK, { revision: first, files: FIRST_CONF })
  },
)

scenario(
  "a rollback removes a group's label that its revision lacks, although a job that runs once still has it",
  {
    services: {
      migrate: { kind: 'job', mounts: ['./data/db:/data/db'] },
      web: { dependsOn: 'migrate', mounts: ['./data/db:/data/db'] },
    },
    files: { './data/db/seed': 'seed' },
  },
  async (_, shop) => {
    const first = await shop.deploy({ jobs })
    await shop.run(PROTECT)
    await shop.deploy()
    await shop.run(ROLLBACK, { revision: first, output: /Remove the restore points of shop_data.group/ })
    shop.write('web', '/data/db')
  },
)

scenario(
  "a service without any of Compose's options still belongs to its project after a rollback",
  { services: { web: { env: true, replicas: 2, more: { deploy: { update_config: undefined } } } } },
  async (_, shop) => {
    const first = await shop.deploy()
    shop.setVersion('2')
    await shop.deploy()
    await shop.run(ROLLBACK, { revision: first })
    await shop.refuse('compose up -d', /is deployed as a stack, and this would create a second copy/)
  },
)

scenario(
  'after a rollback with data, a service that shares a path restarts, and a rollback to the dropped version fails until the next deploy',
  { services: { web: CONF, worker: CONF }, files: FIRST_CONF },
  async (t, shop) => {
    const problem = /has other files than its stack's revision/
    await shop.run(PROTECT)
    const first = await shop.deploy()
    shop.checkout.write(SECOND_CONF)
    const second = await shop.deploy({ files: SECOND_CONF })
    await shop.run(DATA_ROLLBACK, { revision: first, files: FIRST_CONF })
    await shop.run('service restart shop_worker')
    const output = /\.\/conf has not got the earlier files.*does not have that version/
    await shop.run(`${ROLLBACK} 2`, { status: 1, revision: second, output })
    await shop.sim.clock.sleep(25_000)
    await shop.run('stack status shop', { status: 1, output: problem })
    await shop.deploy({ files: SECOND_CONF })
    await shop.sim.clock.sleep(5000)
    t.notRegex(await shop.run('stack status shop'), problem)
  },
)
