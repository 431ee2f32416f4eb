// The decisions of `shoal deploy` about files and data. test/integration/project-*.test.ts and protect.test.ts have one real path each.
import { chmodSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import test, { type ExecutionContext } from 'ava'
import { parse } from 'yaml'
import type { Container } from '../model/container.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { publishImages } from './containers.js'
import { BROKEN, composeFile, type Project } from './project.js'
import { runScenario } from './run.js'
import { parseScenario } from './steps.js'

const APP_CONF = './app.conf:/etc/app/app.conf'
const SCENARIOS = 'test/simulation/cluster/projects/scenarios'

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

function testOn(hosts: string, title: string, script: (t: ExecutionContext, sim: Simulation) => Promise<void>): void {
  test.serial(title, (t) =>
    simulate({ hosts: hosts.split(' ') }, (sim) => {
      publishImages(sim)
      return script(t, sim)
    }),
  )
}

// Each scenario has to pass the model's checks. Its first line is the title, and `output` matches its commands' output.
for (const file of readdirSync(SCENARIOS)) {
  const text = readFileSync(`${SCENARIOS}/${file}`, 'utf8')
  test.serial(text.slice('# '.length, text.indexOf('\n')), async (t) => {
    const { violation, output } = await runScenario(parseScenario(text))
    t.is(violation?.message, undefined, output)
    t.regex(output, new RegExp(parse(text).output ?? ''))
  })
}

testOn('m1 w1', 'a path follows the project and its rollbacks until a container has written to it', async (t, sim) => {
  const services = { db: { mounts: [APP_CONF, './db:/db'] }, web: { mounts: [APP_CONF], dependsOn: 'db' } }
  const project = checkout(sim, services, { 'app.conf': 'one', 'db/rows': 'seed' })
  const db = (): string => read(task(sim, 'db'), '/etc/app/app.conf', '/db/rows')
  const [, volume] = /:\/db {2}volume (\S+)/.exec(await project.succeed('deploy'))!
  task(sim, 'db').files.write('/db/rows', 'seed row')
  const home = task(sim, 'db').host.name === 'm1' ? 'w1' : 'm1'
  await project.succeed(`volume move ${volume} ${home}`)

  project.write({ 'app.conf': 'two', 'db/rows': 'local' })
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
  t.is(db(), 'two local')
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
    t.regex(failed.stderr, /Service shop_app.*The takeover was undone/s)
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
  await project.succeed('protect --backup daily --standby --size 256M')
  await project.succeed('deploy')
  checkout(sim, { db: { mounts: ['db:/db', 'search:/search'] } }, {})
  t.notRegex(await project.succeed('deploy'), /Convert/)
  const { Labels, Copies } = await inspect(project, 'shop_search')
  t.is(Labels['shoal.backup'], '0 3 * * *')
  t.is(Copies.find(({ State }: { State: string }) => State === 'active').FileSystem.Size, 256 * 1024 ** 2)
  t.is(read(task(sim, 'db'), '/db/row'), 'kept')
})
