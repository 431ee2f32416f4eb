// A deploy does what was changed, and nothing else: images, edited files and variables. Also who gets the stack's data.
import { rmSync } from 'node:fs'
import type { ExecutionContext } from 'ava'
import { Checkout } from '../operator/checkout.js'
import type { Simulation } from '../simulation.js'
import { REPOSITORY } from './project.js'
import { testOn } from './test-on.js'

const APP = `${REPOSITORY}:1`
const POSTGRES = REPOSITORY.replace(/[^/]+$/, 'postgres:17')
const SERVER = { image: APP, restart: 'always' }

const task = (sim: Simulation, service: string) => sim.containers(`shop_${service}`)[0]!
const file = (services: object) => ({
  'compose.yaml': JSON.stringify({ name: 'shop', services, volumes: { data: null, db: null } }),
})

/** Returns the standard error of a command that exits with 1. */
async function refusal(t: ExecutionContext, project: Checkout, line: string, env = {}): Promise<string> {
  const { status, stderr } = await project.run(line, { env })
  t.is(status, 1, `shoal ${line}: ${stderr}`)
  return stderr
}

testOn('m1', 'a data store keeps its image, and no edit upgrades data that cannot be restored', async (t, sim) => {
  const publish = (release: string): void => {
    for (const image of [APP, POSTGRES]) sim.registry.publish(image, { files: { '/release': release } })
  }
  const releases = (): string => ['db', 'app', 'web'].map((name) => task(sim, name).files.read('/release')).join('')
  const project = new Checkout(sim, 'shop', { 'web.conf': 'settings' })
  const edit = (title: string, { db = {}, app = {} } = {}): void =>
    project.write(
      file({
        db: { ...SERVER, image: POSTGRES, volumes: ['db:/db'], ...db },
        app: { ...SERVER, volumes: ['data:/data'], ...app },
        web: { ...SERVER, volumes: ['./web.conf:/web.conf'], environment: { title } },
      }),
    )
  publish('a')
  edit('1')
  await project.succeed('deploy')
  publish('b')
  t.regex(
    await project.succeed('deploy'),
    /^Image \S+postgres:17: --pull would deploy \w{12}, and \w{12} stays in shop_db$/m,
  )
  t.is(releases(), 'abb')

  publish('c')
  edit('2')
  t.regex(await project.succeed('deploy'), /WARNING: .* stays in shop_app, shop_web, .*pull_policy: always.* --pull$/m)
  t.deepEqual([releases(), task(sim, 'web').env.includes('title=2')], ['abb', true])
  await project.succeed('deploy --pull')
  t.is(releases(), 'ccc')

  publish('d')
  edit('3', { db: { pull_policy: 'always' }, app: { pull_policy: 'always' } })
  await project.succeed('deploy')
  t.is(releases(), 'ddd')

  await project.succeed('protect --size 256M --no-rehearse')
  await project.succeed('deploy')
  publish('e')
  edit('4')
  await project.succeed('deploy')
  t.is(releases(), 'dee', 'restore points can undo it')

  await project.succeed('stack rm shop')
  t.regex(await project.succeed('deploy'), /stays in shop_db$/m)
  t.is(releases(), 'dee')
})

testOn('m1', 'a service that uses a data store keeps its image beside other changes', async (t, sim) => {
  const [THIRD, PROXY] = ['third:latest', 'proxy:2'].map((name) => REPOSITORY.replace(/[^/]+$/, name)) as [
    string,
    string,
  ]
  const publish = (release: string): void => {
    for (const image of [THIRD, PROXY]) sim.registry.publish(image, { files: { '/release': release } })
  }
  const releases = (): string =>
    ['app', 'worker', 'proxy'].map((name) => task(sim, name).files.read('/release')).join('')
  const project = new Checkout(sim, 'shop', { Dockerfile: `FROM ${APP}\nCOPY code /code`, code: '1' })
  const edit = (web: object, app: object = { depends_on: ['db'] }): void =>
    project.write(
      file({
        db: { ...SERVER, image: POSTGRES, volumes: ['db:/db'] },
        app: { ...SERVER, image: THIRD, ...app },
        worker: { ...SERVER, image: THIRD },
        proxy: { ...SERVER, image: PROXY },
        web: { ...SERVER, ...web },
      }),
    )
  sim.registry.publish(POSTGRES, {})
  publish('a')
  edit({})
  await project.succeed('deploy')
  publish('b')
  edit({ environment: { SENDER: 'b' } })
  const kept = /^WARNING: \S+third:latest is now \w{12}, and \w{12} stays in shop_app, shop_worker, since/m
  t.regex(await project.succeed('deploy'), kept)

  const byVariable = { environment: { DATABASE_URL: 'postgres://db/app' } }
  edit({ image: `${REPOSITORY}:2` }, { ...byVariable, depends_on: ['db'] })
  t.regex(await project.succeed('deploy'), kept)
  t.is(releases(), 'aab')
  edit({ image: undefined, build: '.' }, byVariable)
  await project.succeed('deploy')
  project.write({ code: '2' })
  for (const line of ['deploy --dry-run', 'deploy']) t.regex(await project.succeed(line), kept)
  t.deepEqual([releases(), task(sim, 'web').files.read('/code')], ['aab', '2'])

  edit({ image: undefined, build: '.', environment: { SENDER: 'c' } }, byVariable)
  t.regex(await project.succeed('deploy'), kept, 'nothing is built')
  edit({ image: undefined, build: '.', environment: { SENDER: 'c' } }, { ...byVariable, pull_policy: 'always' })
  await project.succeed('deploy')
  t.is(releases(), 'bbb')
})

testOn('m1', "the team's own image follows its tag, and a failed lookup hides no release", async (t, sim) => {
  const OWN = REPOSITORY.replace(/[^/]+$/, 'own:latest')
  const project = new Checkout(sim, 'shop')
  const edit = (title: string, app: object = {}): void =>
    project.write(
      file({
        app: { ...SERVER, image: OWN, volumes: ['data:/data'], ...app },
        web: { ...SERVER, environment: { title } },
      }),
    )
  const publish = (release: string): unknown => sim.registry.publish(OWN, { files: { '/release': release } })
  publish('1')
  edit('1')
  await project.succeed('deploy')

  sim.registry.failure = new Error('the registry is down')
  t.regex(await refusal(t, project, 'deploy'), /failed to look up \S+own:latest.*--resolve-image changed/s)
  await project.succeed('deploy --resolve-image changed')
  edit('2')
  t.regex(await project.succeed('deploy'), /the old image stays/)
  edit('3', { pull_policy: 'always' })
  t.regex(await refusal(t, project, 'deploy'), /failed to look up \S+own:latest/)

  sim.registry.failure = null
  publish('2')
  edit('3')
  project.write({ 'compose.shoal.yaml': 'x-shoal: { migrations: { app: db } }' })
  await project.succeed('deploy')
  t.is(task(sim, 'app').files.read('/release'), '2')
})

testOn('m1', 'a deploy warns when it replaces an image that was built by hand', async (t, sim) => {
  const project = new Checkout(sim, 'shop', {
    ...file({ web: { restart: 'always', build: '.' } }),
    Dockerfile: `FROM ${APP}\nCOPY code /code`,
  })
  const buildByHand = async (code: string): Promise<void> => {
    project.write({ code })
    await project.succeed('compose build')
    project.write({ code: '1' })
  }
  await buildByHand('1')
  t.notRegex(await project.succeed('deploy'), /WARNING/)
  await buildByHand('2')
  t.regex(await project.succeed('deploy'), /WARNING: the deploy replaces the image shop-web, .*--no-build/)
  await buildByHand('3')
  await project.succeed('deploy --no-build')
  t.is(task(sim, 'web').files.read('/code'), '3')
})

testOn('m1', 'an image that the stack has built is built again, although a registry has its name', async (t, sim) => {
  const image = REPOSITORY.replace(/[^/]+$/, 'own:latest')
  const project = new Checkout(sim, 'shop', { Dockerfile: `FROM ${APP}\nCOPY code /code`, '.dockerignore': '*.yaml' })
  const deploy = async (code: string, keys: object = {}, flags = ''): Promise<string | null> => {
    project.write({ code, ...file({ web: { ...SERVER, image, build: '.', ...keys } }) })
    await project.succeed(`deploy${flags}`)
    return task(sim, 'web').files.read('/code')
  }
  t.is(await deploy('1'), '1')
  const hide = async (): Promise<void> => {
    await project.run(`rmi --force ${image}`)
    sim.registry.publish(image, { files: { '/code': 'pushed' } })
  }
  await hide()
  t.is(await deploy('2'), '2')
  t.is(await deploy('2', {}, ' --pull'), '2')
  await hide()
  t.is(await deploy('3', { pull_policy: 'always' }), 'pushed')
  t.is(await deploy('4'), 'pushed', 'the stack no longer has a build of its own')
})

testOn('m1', '--prune removes a service with data, and confirms nothing that another service loses', async (t, sim) => {
  const web = { ...SERVER, volumes: ['data:/data'] }
  const old = {
    ...SERVER,
    volumes: ['db:/db', 'data:/data', '/srv/old:/old'],
    deploy: { labels: { 'shoal.dump': 'x' } },
  }
  const project = new Checkout(sim, 'shop', file({ web, old }))
  await project.succeed('deploy')
  project.write(file({ web: SERVER }))
  t.regex(await refusal(t, project, 'deploy --prune'), /would remove a mount of data, and there is no terminal/)
  project.write(file({ web }))
  t.regex(await project.succeed('deploy --prune'), /^Remove the mount at \/db of shop_old, whose data stays/m)
  t.regex(await project.succeed('volume ls -q'), /^shop_db$/m)
})

testOn('m1', 'stack deploy takes the protection of a project away only with --yes', async (t, sim) => {
  const networks = { default: { driver: 'overlay', attachable: true } }
  const project = new Checkout(sim, 'shop')
  const write = (ports: string[]): void =>
    project.write({
      'compose.yaml': JSON.stringify({ name: 'shop', networks, services: { web: { ...SERVER, ports } } }),
    })
  const line = 'stack deploy -c compose.yaml shop'
  write(['5432:5432'])
  await project.succeed('deploy')
  t.regex(await refusal(t, project, line), /would lose:\n {2}the restriction of port 5432 of shop_web.*add --yes/s)

  write(['8080:80'])
  await project.succeed('gateway enable')
  await project.succeed('protect --domain web=shop.internal:80 --updates notify')
  await project.succeed('deploy')
  const { id } = task(sim, 'web')
  const lost = /would lose:\n {2}the domain shop.internal .*settings of compose.shoal.yaml.*port 8080/s
  t.regex(await refusal(t, project, line), lost)
  t.regex(await project.succeed(`${line} --dry-run`), lost)
  t.is(task(sim, 'web').id, id)
  await project.succeed(`${line} --yes`)
  t.is(sim.service('shop_web')!.spec!.endpoint!.ports.length, 1)
})

testOn('m1', 'an edited text file is sent or refused, and the choice is made once', async (t, sim) => {
  const project = new Checkout(sim, 'shop', {
    ...file({ web: { ...SERVER, volumes: ['./app:/app'] } }),
    'app/a.py': '1',
  })
  const read = (name: string): string | null => task(sim, 'web').files.read(`/app/${name}`)
  await project.succeed('deploy')
  task(sim, 'web').files.write('/app/cache', 'written')
  project.write(Object.fromEntries(Array.from({ length: 120 }, (_, i) => [`app/${i}.pyc`, '\0'])))
  await project.succeed('deploy')

  project.write({ 'app/a.py': '2', 'app/new.py': '2' })
  const [, follow] = /run "shoal (protect --follow .*?)" .*"shoal protect --keep .\/app"/.exec(
    await refusal(t, project, 'deploy'),
  )!
  await project.succeed(follow!)
  await project.succeed('deploy')
  t.deepEqual(['a.py', 'new.py', 'cache', '0.pyc'].map(read), ['2', '2', 'written', null])

  project.write({ 'app/local.log': 'text', 'app/a.py': '3' })
  t.regex(await refusal(t, project, 'deploy'), /changes of .\/app\/local.log,/)
  await project.succeed('protect --keep ./app')
  t.notRegex(await project.succeed('deploy'), /has changed both/)
  t.deepEqual(['a.py', 'local.log'].map(read), ['3', null])
})

/** Deploys ./src, in which the container then changes conf.ini. */
async function deploySources(sim: Simulation, files: Record<string, string> = {}): Promise<Checkout> {
  const project = new Checkout(sim, 'shop', {
    ...file({ web: { ...SERVER, volumes: ['./src:/src'] } }),
    ...{ 'src/a.php': '1', 'src/conf.ini': 'local', ...files },
  })
  await project.succeed('deploy')
  task(sim, 'web').files.write('/src/conf.ini', 'written')
  return project
}

testOn(
  'm1',
  'unsent files: an edit is refused after a restore, also of a file that both sides have changed',
  async (t, sim) => {
    const project = await deploySources(sim)
    await project.succeed('backup target add main /mnt/backups')
    const restore = async (): Promise<void> => {
      await project.succeed('backup run shop_data.group')
      await project.succeed('volume restore --force shop_data.group')
    }
    await restore()
    t.notRegex(await project.succeed('deploy'), /has changed both/)
    project.write({ 'src/a.php': '2' })
    t.regex(await refusal(t, project, 'deploy'), /changes of .\/src\/a.php, since/)

    await project.succeed('protect --follow ./src/a.php')
    await project.succeed('deploy')
    await restore()
    t.notRegex(await project.succeed('deploy'), /has changed both/)
    project.write({ 'src/a.php': '3' })
    t.notRegex(await project.succeed('deploy'), /Remove/)
    t.is(task(sim, 'web').files.read('/src/a.php'), '3')
    project.write({ 'src/conf.ini': 'edited' })
    t.regex(await refusal(t, project, 'deploy'), /changes of .\/src\/conf.ini, since/)
  },
)

testOn('m1', 'unsent files: a deleted text file is refused, and the remedy deletes it', async (t, sim) => {
  const project = await deploySources(sim, { 'src/old/b.php': '1' })
  const clone = { ...file({ web: { ...SERVER, volumes: ['./src:/src'] } }), 'src/a.php': '1', 'src/conf.ini': 'local' }
  t.regex(await new Checkout(sim, 'bob/shop', clone).succeed('deploy'), /this checkout lacks .\/src\/old\/b.php/)
  rmSync(`${project.directory}/src/old`, { recursive: true })
  t.regex(await refusal(t, project, 'deploy'), /changes of .\/src\/old\/b.php, .*"shoal protect --follow .\/src"/)
  await project.succeed('protect --follow ./src')
  await project.succeed('deploy')
  const { files } = task(sim, 'web')
  t.deepEqual([files.read('/src/old/b.php'), files.read('/src/conf.ini')], [null, 'written'])
})

testOn('m1', "unsent files: without the list of the sent files, the volume's are compared", async (t, sim) => {
  const project = await deploySources(sim)
  await project.succeed('deploy --replace ./src --data empty')
  await project.succeed('deploy')
  task(sim, 'web').files.write('/src/conf.ini', 'local')
  project.write({ 'src/a.php': '2' })
  t.regex(await refusal(t, project, 'deploy'), /changes of .\/src\/a.php, since .* has no list/)

  const names = ['a.php', ...Array.from({ length: 100 }, (_, i) => `${i}.php`)]
  project.write(Object.fromEntries(names.map((name) => [`src/${name}`, '2'])))
  for (const name of names) task(sim, 'web').files.write(`/src/${name}`, '2')
  t.regex(await refusal(t, project, 'deploy'), /too many to compare.*"shoal protect --keep .\/src"/)
  await project.succeed('protect --keep ./src')
  await project.succeed('deploy')
})

testOn('m1', 'a backup key is refused as a config, and allowed as a secret', async (t, sim) => {
  const key = `SHLKEY-1-${'ab'.repeat(32)}`
  const project = new Checkout(sim, 'shop', { 'src/main.key': key, 'src/a.php': '1' })
  const use = (section: string, k: object): void => {
    const web = { ...SERVER, volumes: ['./src:/src'], [section]: ['k'] }
    project.write({ 'compose.yaml': JSON.stringify({ name: 'shop', services: { web }, [section]: { k } }) })
  }
  for (const config of [{ file: './src/main.key' }, { content: `key=${key}` }, { environment: 'KEY' }]) {
    use('configs', config)
    t.regex(await refusal(t, project, 'deploy', { KEY: key }), /config k has a backup key/)
  }
  use('secrets', { file: './src/main.key' })
  t.regex(await project.succeed('deploy'), /main.key has a backup key, and is left out of the directory that is sent/)
  t.is(task(sim, 'web').files.read('/run/secrets/k'), key)
})

testOn('m1', 'access enable gives no advice on the metadata service, which is closed by default', async (t, sim) => {
  t.is((await new Checkout(sim, 'shop').run('access enable --ssh-only')).stderr, '')
})

testOn('m1', 'a lost variable without a default refuses a deploy in which it changes a service', async (t, sim) => {
  const project = new Checkout(sim, 'shop')
  const edit = (title: string): void =>
    project.write(
      file({
        db: { ...SERVER, environment: ['PASSWORD=$PASSWORD', 'TOKEN', `TITLE=${title}`] },
        web: { ...SERVER, environment: [`MODE=\${MODE:-normal}`] },
        tool: { ...SERVER, environment: ['KEY=$KEY'], profiles: ['tools'] },
      }),
    )
  edit('1')
  await project.succeed('deploy --profile tools', { env: { PASSWORD: 'p', TOKEN: 't', MODE: 'debug', KEY: 'k' } })
  t.regex(
    await refusal(t, project, 'deploy'),
    /had PASSWORD and TOKEN in .* change shop_db: .*"export PASSWORD= TOKEN="$/m,
  )
  await project.succeed('deploy web')
  t.true(task(sim, 'web').env.includes('MODE=normal'))
  t.true(task(sim, 'db').env.includes('PASSWORD=p'))

  await project.succeed('deploy', { env: { PASSWORD: '', TOKEN: '' } })
  edit('2')
  await project.succeed('deploy')
  t.regex(await refusal(t, project, 'deploy --profile tools'), /had KEY in .* change shop_tool:/)
})

testOn('m1', 'a service that is not deployed needs --yes only if it can reach data', async (t, sim) => {
  const tool = { image: APP, profiles: ['tools'] }
  const tools = { client: tool, alone: { ...tool, network_mode: 'none' } }
  const project = new Checkout(sim, 'shop', file({ db: SERVER, ...tools }))
  const isRefused = async (name: string): Promise<boolean> => {
    const command = project.start(`compose run ${name}`)
    const timer = sim.clock.after(20_000, () => command.kill())
    const { stderr } = await command.ended
    timer.cancel()
    t.regex(stderr, /add --yes|The container runs on/)
    return stderr.includes('add --yes')
  }
  await project.succeed('deploy')
  t.false(await isRefused('client'))
  project.write(file({ db: { ...SERVER, volumes: ['db:/db'] }, ...tools }))
  await project.succeed('deploy')
  t.deepEqual([await isRefused('client'), await isRefused('alone')], [true, false])
})

testOn(
  'm1',
  'a deploy fails if a container writes to a changed path before its files are installed',
  async (t, sim) => {
    const services = (title: string) => file({ web: { ...SERVER, volumes: ['./app:/app'], environment: { title } } })
    const project = new Checkout(sim, 'shop', { ...services('1'), 'app/a.py': '1' })
    await project.succeed('deploy')
    project.write({ ...services('2'), 'app/a.py': '2' })
    const { files } = task(sim, 'web')
    const stop = sim.onCommit(() => {
      if (sim.view().list('deployment').length < 2) return
      stop()
      files.write('/app/cache', 'written')
    })
    t.regex(await refusal(t, project, 'deploy'), /.\/app was changed by a container during the deploy.*rolled back/s)
    t.true(task(sim, 'web').env.includes('title=1'))
    t.regex(await refusal(t, project, 'deploy'), /protect --follow .\/app\/a.py/)
  },
)

testOn('m1', 'a deploy does not undo a secret update unasked', async (t, sim) => {
  const secrets = { token: { file: 'token' } }
  const compose = JSON.stringify({ name: 'shop', services: { web: { ...SERVER, secrets: ['token'] } }, secrets })
  const project = new Checkout(sim, 'shop', { 'compose.yaml': compose, token: 'leaked', rotated: 'rotated' })
  const token = (): string | null => task(sim, 'web').files.read('/run/secrets/token')
  await project.succeed('deploy')
  await project.succeed('secret update shop_token rotated')
  t.regex(await refusal(t, project, 'deploy'), /has given secret shop_token: .* or add --yes$/m)
  t.is(token(), 'rotated')
  await project.succeed('deploy --yes')
  t.is(token(), 'leaked')

  await project.succeed('secret update shop_token rotated')
  project.write({ token: 'third' })
  t.notRegex(await project.succeed('deploy'), /WARNING/)
  t.is(token(), 'third')
})
