// The decisions of `shoal deploy` about files and data. test/integration/project-*.test.ts and protect.test.ts have one real path each.
import { chmodSync, rmSync, utimesSync } from 'node:fs'
import type { Container } from '../model/container.js'
import { Checkout } from '../operator/checkout.js'
import type { Simulation } from '../simulation.js'
import { versionOf } from './containers.js'
import { BROKEN, composeFile, type Project, REPOSITORY } from './project.js'
import { testOn } from './test-on.js'
// The scenarios run in this process, since each further one has to load and compile the daemon and the command.
import './scenarios/absolute-paths.js'
import './scenarios/deploys.js'
import './scenarios/quotas.js'
import './scenarios/replaced-data.js'
import './scenarios/rollbacks.js'
import './scenarios/takeovers.js'

const APP_CONF = './app.conf:/etc/app/app.conf'

function checkout(
  sim: Simulation,
  services: Project['services'],
  files: Record<string, string>,
  laptop = 'ann',
): Checkout {
  return new Checkout(
    sim,
    'shop',
    { 'compose.yaml': composeFile({ name: 'shop', services }), ...files },
    sim.laptop(laptop),
  )
}

const task = (sim: Simulation, service: string): Container => sim.containers(`shop_${service}`)[0]!
const read = ({ files }: Container, ...paths: string[]): string => paths.map((path) => files.read(path)).join(' ')
const inspect = async (project: Checkout, volume: string) =>
  JSON.parse(await project.succeed(`volume inspect --cluster ${volume}`))[0]

testOn('m1 w1', 'a path follows the project and its rollbacks until a container has written to it', async (t, sim) => {
  const services = { db: { mounts: [APP_CONF, './db:/db'] }, web: { mounts: [APP_CONF], dependsOn: 'db' } }
  const project = checkout(sim, services, { 'app.conf': 'one', 'db/rows': 'seed' })
  const db = (): string => read(task(sim, 'db'), '/etc/app/app.conf', '/db/rows')
  const [, volume] = /:\/db {2}volume (\S+)/.exec(await project.succeed('deploy'))!
  task(sim, 'db').files.write('/db/rows', 'seed row')
  const home = task(sim, 'db').host.name === 'm1' ? 'w1' : 'm1'
  await project.succeed(`volume move ${volume} ${home}`)

  project.write({ 'app.conf': 'two', 'db/rows': 'local\0' })
  t.regex(await project.succeed('deploy'), /\.\/db has changed both here and in the cluster.*--replace \.\/db/)
  t.deepEqual([db(), read(task(sim, 'web'), '/etc/app/app.conf')], ['two seed row', 'two'])

  project.write({ 'app.conf': BROKEN })
  t.like(await project.run('deploy'), { status: 1 })
  t.is(db(), 'two seed row')

  const container = task(sim, 'db')
  await checkout(sim, services, {}, 'bob').succeed('deploy')
  t.is(task(sim, 'db'), container, 'a clone without the paths changes nothing')

  project.write({ 'app.conf': 'two' })
  await project.succeed('deploy --replace ./db')
  t.is(db(), 'two local\0')
  await project.succeed(`volume adopt --force --retired ${volume} ${home}`)
  await sim.until('the task has the former data', () => task(sim, 'db') && db() === 'two seed row', 60_000)
})

testOn(
  'm1 w1',
  "a failed takeover is undone, and the next one gets the host's data, whose configuration follows the project",
  async (t, sim) => {
    const app = { mounts: [APP_CONF, './uploads:/uploads', 'db:/db', '/cache'], port: 8080 }
    const files = { 'app.conf': 'one', 'uploads/f': 'dev' }
    const project = checkout(sim, { app }, files)
    const paths = ['/uploads/f', '/db/f', '/cache/f']
    const append = (text: string): void => {
      const { files } = sim.standaloneContainers()[0]!
      for (const path of paths) files.write(path, (files.read(path) ?? '') + text)
    }
    sim.files.writeFile(`${sim.host('w1')!.disk.path(project.directory)}/app.conf`, Buffer.from('one'))
    await project.succeed('compose up -d', { host: 'w1' })
    append('a')
    const failed = await checkout(sim, { app: { ...app, tag: 'no-shell' } }, files, 'bob').run('deploy')
    t.is(failed.status, 1)
    t.regex(failed.stderr, /Service shop_app.*The takeover was undone.*is only in volume shop_\w+/s)
    append('b')

    await project.succeed('deploy')
    project.write({ 'app.conf': 'two' })
    await project.succeed('deploy')
    t.is(read(task(sim, 'app'), '/etc/app/app.conf', ...paths), 'two ab ab ab')
  },
)

testOn(
  'm1 m2 w1',
  'only changed project files are sent, a missing path stays, and those of a revision survive a prune',
  async (t, sim) => {
    const services = { web: { mounts: ['./pages:/pages:ro'] }, app: { mounts: [`${APP_CONF}:ro`] } }
    const project = checkout(sim, services, { 'pages/index.html': 'welcome', 'app.conf': 'release 1' })
    const stored = async (): Promise<number> =>
      (await project.succeed('image ls --all')).match(/\/project-files\//g)?.length ?? 0
    const asDeployer = (line: string): Promise<string> => project.succeed(line, { user: 'ci' })
    await project.succeed('access enable --ssh-only')
    await project.succeed('user create ci --role deployer --stack shop')
    await asDeployer('deploy')
    const web = task(sim, 'web')

    project.write({ 'pages/index.html': 'welcome', 'app.conf': 'release 2' })
    await asDeployer('deploy')
    t.deepEqual(
      [read(task(sim, 'app'), '/etc/app/app.conf'), task(sim, 'web').id, await stored()],
      ['release 2', web.id, 3],
    )

    chmodSync(`${project.directory}/app.conf`, 0o755)
    rmSync(`${project.directory}/pages`, { recursive: true })
    const app = task(sim, 'app')
    t.regex(await asDeployer('deploy'), /missing here, so the deployed version stays/)
    t.not(task(sim, 'app').id, app.id, 'a changed mode is deployed')
    t.is(read(task(sim, 'web'), '/pages/index.html'), 'welcome')

    await project.succeed('image prune --all --force')
    t.is(await stored(), 4)
    await asDeployer('stack rollback shop 1')
    t.is(read(task(sim, 'app'), '/etc/app/app.conf'), 'release 1')
  },
)

testOn('m1', 'a volume that a later release adds is protected too, without a conversion', async (t, sim) => {
  const project = checkout(sim, { db: { mounts: ['db:/db'] } }, {})
  await project.succeed('deploy')
  task(sim, 'db').files.write('/db/row', 'kept')
  await project.succeed('protect --backup daily --standby --size 256M --no-rehearse')
  await project.succeed('deploy')
  checkout(sim, { db: { mounts: ['db:/db', 'search:/search'] } }, {})
  t.notRegex(await project.succeed('deploy'), /Convert/)
  const { Labels, Copies } = await inspect(project, 'shop_search')
  t.is(Labels['shoal.backup'], '0 3 * * *')
  t.is(Copies.find(({ State }: { State: string }) => State === 'active').FileSystem.Size, 256 * 1024 ** 2)
  t.is(read(task(sim, 'db'), '/db/row'), 'kept')
})

testOn('m1', 'an update by a client of API 1.41 leaves the mounts as they are', async (t, sim) => {
  const services = { web: { mounts: ['./site:/site:ro', './data/db:/db'] }, cron: { mounts: ['./data:/data'] } }
  const project = checkout(sim, services, { 'site/index.html': 'welcome', 'data/db/rows': 'order' })
  await project.succeed('deploy')
  const first = task(sim, 'web')
  await project.succeed('service scale shop_web=2', { apiVersion: '1.41' })
  const replicas = sim.containers('shop_web').map((replica) => read(replica, '/site/index.html', '/db/rows'))
  t.deepEqual([replicas, first.isRunning], [['welcome order', 'welcome order'], true])
})

const APP_FILES = {
  'app/Dockerfile': `FROM ${REPOSITORY}:1\nCOPY . /app`,
  'app/.dockerignore': '*.log',
  'app/code': 'one',
}

testOn(
  'm1 m2 m3',
  'unchanged inputs of a build restart nothing, from any clone and through any manager',
  async (t, sim) => {
    const services = { app: { build: 'unnamed' } } as const
    const project = checkout(sim, services, APP_FILES)
    const restarts = async (from: Checkout, line: string, host: string): Promise<boolean> => {
      const before = task(sim, 'app')
      await from.succeed(line, { host })
      return task(sim, 'app') !== before
    }
    await project.succeed('deploy')
    const clone = checkout(sim, services, { ...APP_FILES, 'app/debug.log': 'ignored' }, 'bob')
    utimesSync(`${clone.directory}/app/code`, 1000, 1000)
    t.regex(await clone.succeed('deploy --dry-run', { host: 'm2' }), /not built again/)
    t.false(await restarts(clone, 'deploy', 'm2'))
    t.false(await restarts(project, 'deploy --build', 'm3'))

    project.write({ 'app/code': 'two' })
    t.true(await restarts(project, 'deploy', 'm2'))
    t.is(read(task(sim, 'app'), '/app/code'), 'two')
    t.false(await restarts(project, 'deploy', 'm1'), 'which has the earlier image under the name')

    sim.registry.publish(`${REPOSITORY}:1`, { files: { '/VERSION': 'patched' } })
    t.true(await restarts(project, 'deploy', 'm1'), 'a new base image')
    t.is(read(task(sim, 'app'), '/VERSION'), 'patched')

    await project.succeed('compose build --no-cache', { host: 'm1' })
    t.true(await restarts(project, 'deploy', 'm1'), 'a build by hand')
  },
)

testOn('m1', 'an image that no node has any longer is built again', async (t, sim) => {
  const project = checkout(sim, { app: { build: 'unnamed' } }, APP_FILES)
  await project.succeed('deploy')
  await project.succeed('service rm shop_app')
  await sim.until('its container is gone', () => sim.hosts[0]!.containers.size === 0)
  await project.succeed('image rm --force shop-app')
  t.regex(await project.succeed('deploy'), /Built/)
  t.is(read(task(sim, 'app'), '/app/code'), 'one')
})

testOn('m1 w1', "a deploy runs its build, also if that has the layers of the registry's image", async (t, sim) => {
  const app = { build: 'named', more: { image: `${REPOSITORY}:2` } } as const
  const project = checkout(sim, { app }, { 'app/Dockerfile': `FROM ${REPOSITORY}:1\nENV VERSION=built` })
  await project.succeed(`pull ${REPOSITORY}:1`)
  await project.succeed('deploy --build')
  const container = task(sim, 'app')
  t.deepEqual([versionOf(container), read(container, '/VERSION')], ['built', '1'])
  await project.succeed('deploy')
  t.is(task(sim, 'app'), container)
})

testOn(
  'm1',
  'a one-time service with a health check may exit with 0, and a server that was healthy may not',
  async (t, sim) => {
    sim.programs.unshift(({ env }) => (env.includes('EXITS=1') ? { runMs: 100 } : undefined))
    const service = (environment: object) => ({
      more: { restart: undefined, command: ['run'], healthcheck: { test: 'check' }, environment },
    })
    const deploy = (release: number, db: object) =>
      checkout(sim, { migrate: service({ EXITS: 1, RELEASE: release }), db: service(db) }, {}).run('deploy')
    t.like(await deploy(1, {}), { status: 0 })
    t.like(await deploy(2, {}), { status: 0 })
    const { status, stderr } = await deploy(2, { EXITS: 1 })
    t.is(status, 1)
    t.regex(stderr, /shop_db.*rolled back/s)
  },
)
