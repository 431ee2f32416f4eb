import { readFileSync } from 'node:fs'
import test from 'ava'
import type { Container } from '../model/container.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { Checkout } from './checkout.js'

const APP = 'registry.test/app:1'

/** A project whose only service has these further fields. */
const compose = (web: object = {}, rest: object = {}): string =>
  JSON.stringify({ services: { web: { image: APP, volumes: ['./data:/data', './conf:/conf:ro'], ...web } }, ...rest })

function shop(sim: Simulation, web?: object, rest?: object): Checkout {
  sim.registry.publish(APP, { files: { '/version': '1' } })
  const files = { 'compose.yaml': compose(web, rest), 'data/rows': 'first', 'conf/app.conf': 'one' }
  return new Checkout(sim, 'shop', files)
}

const web = (sim: Simulation): Container => sim.containers('shop_web')[0]!

test.serial('deploy brings the files and the data of a project, and stack rm keeps the data', (t) =>
  simulate({}, async (sim) => {
    const project = shop(sim)
    t.regex(await project.succeed('deploy --dry-run'), /shop_web/)
    t.is(sim.service('shop_web'), null)
    await project.succeed('deploy')
    t.deepEqual(
      ['/version', '/data/rows', '/conf/app.conf'].map((path) => web(sim).files.read(path)),
      ['1', 'first', 'one'],
    )
    t.throws(() => web(sim).files.write('/conf/app.conf', ''), { code: 'EROFS' })
    web(sim).files.write('/data/rows', 'second')
    t.regex(await project.succeed('stack ps shop'), /shop_web\.1 .* Running/)
    t.regex(await project.succeed('stack status shop', { host: 'm2' }), /shop/)
    t.regex(await project.succeed('status'), /No problems found/)

    await project.succeed('stack rm shop')
    await sim.until('the task has stopped', () => sim.containers().length === 0)
    await project.succeed('deploy', { host: 'm3' })
    t.is(web(sim).files.read('/data/rows'), 'second')

    await project.succeed('deploy --replace ./data')
    t.is(web(sim).files.read('/data/rows'), 'first')
    const volume = [...web(sim).mounts.keys()][0]
    await project.succeed(`volume cp --retired ${volume}:/ former`)
    t.is(readFileSync(`${project.directory}/former/rows`, 'utf8'), 'second')
    await project.succeed('volume prune --retired --force')
    t.is((await project.run(`volume files --retired ${volume}:/`)).status, 1)
  }),
)

test.serial('a tag that has moved is deployed, and a bad release is rolled back', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const project = shop(sim)
    await project.succeed('deploy -p shop')
    sim.registry.publish(APP, { files: { '/version': '2' } })
    await project.succeed('deploy')
    t.is(web(sim).files.read('/version'), '2')

    sim.programs.push(({ files }) => (files.read('/conf/app.conf') === 'bad' ? { failure: 'health check' } : undefined))
    project.write({ 'conf/app.conf': 'bad' })
    t.like(await project.run('deploy'), { status: 1 })
    t.is(web(sim).files.read('/conf/app.conf'), 'one')
    t.regex(await project.succeed('stack history shop'), /^2 .* web: Image/m)
    await project.succeed('stack rollback shop 1')
    t.is(web(sim).files.read('/version'), '1')
  }),
)

test.serial('an unchanged build keeps its image through any manager, and other nodes fetch it', (t) =>
  simulate({}, async (sim) => {
    const project = shop(sim, {
      image: undefined,
      build: 'src',
      deploy: { placement: { constraints: ['node.hostname==w1'] } },
    })
    project.write({ 'src/Dockerfile': `FROM ${APP}\nCOPY . /app\nVOLUME /cache\n`, 'src/main.js': 'one' })
    await project.succeed('deploy')
    const first = web(sim)
    t.deepEqual([first.host.name, first.files.read('/app/main.js'), first.files.read('/version')], ['w1', 'one', '1'])
    await project.succeed('deploy --build')
    t.is(web(sim), first)
    await project.succeed('deploy --build', { host: 'm2' })
    t.is(web(sim), first)
    project.write({ 'src/main.js': 'two' })
    await project.succeed('deploy')
    t.is(web(sim).files.read('/app/main.js'), 'two')
    await project.succeed('image prune --force')
  }),
)

test.serial('protect adds restore points, which can be read, restored and rolled back to', (t) =>
  simulate({ hosts: ['m1', 'w1', 'w2'] }, async (sim) => {
    const project = shop(sim)
    await project.succeed('backup target add main /backups')
    await project.succeed('protect --size 1g --no-rehearse --backup daily')
    await project.succeed('deploy')
    const volume = [...web(sim).mounts.keys()][0]
    web(sim).files.write('/data/rows', 'second')
    project.write({ 'compose.yaml': compose({ environment: { A: '1' } }) })
    await project.succeed('deploy')
    web(sim).files.write('/data/rows', 'third')

    t.regex(await project.succeed(`volume points ${volume}`), /deploy|revision/)
    t.regex(await project.succeed(`volume files --point latest ${volume}:/`), /rows/)
    await project.succeed(`volume cp --point latest ${volume}:/rows point`)
    t.is(readFileSync(`${project.directory}/point`, 'utf8'), 'second')
    await project.succeed('stack rollback --with-data --force shop')
    t.deepEqual([web(sim).files.read('/data/rows'), web(sim).env], ['second', []])

    await project.succeed(`volume restore --point latest --force ${volume}`)
    await sim.until('it runs', () => web(sim))
    const rows = web(sim).files.read('/data/rows')
    const group = JSON.parse(await project.succeed(`volume inspect --cluster ${volume}`))[0].Group
    const target = web(sim).host.name === 'w1' ? 'w2' : 'w1'
    await project.succeed(`volume move ${group} ${target}`)
    await sim.until('it runs', () => web(sim))
    t.deepEqual([web(sim).host.name, web(sim).files.read('/data/rows')], [target, rows])
    await project.succeed(`backup run ${group}`)

    await project.succeed('stack rm shop')
    await project.succeed(`volume rm --cluster ${volume}`)
    t.notRegex(await project.succeed('volume ls --cluster'), new RegExp(`^${volume} `, 'm'))
  }),
)

test.serial('the commands of services change their tasks, and run a one-off container', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const project = shop(sim, { configs: ['motd'] }, { configs: { motd: { content: 'hello' } } })
    await project.succeed('deploy')
    t.is(web(sim).files.read('/motd'), 'hello')
    await project.succeed('service update --env-add A=1 shop_web')
    const updated = web(sim)
    t.deepEqual(updated.env, ['A=1'])
    await project.succeed('service restart shop_web')
    t.not(web(sim), updated)

    sim.containerStarted.on(({ task, files }) => task.oneOff && files.write('/data/migrated', 'yes'))
    sim.programs.push(({ command }) => (command[0] === 'migrate' ? { runMs: 20_000, exitCode: 3 } : undefined))
    t.like(await project.run('service run shop_web migrate'), { status: 3, stderr: '' })
    t.is(web(sim).files.read('/data/migrated'), 'yes')

    const shell = project.start('service run shop_web sh')
    await sim.until('it runs', () => sim.containers().length === 2)
    shell.kill()
    await sim.until('it has gone with its client', () => sim.containers().length === 1, 30_000)
    await project.succeed('service scale shop_web=0')
    t.is(await project.succeed('service inspect -f {{.Spec.Mode.Replicated.Replicas}} shop_web'), '0\n')
  }),
)

test.serial('an older client reads and sends only the fields of its version', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const project = new Checkout(sim, 'empty')
    await project.succeed('service create --name web --oom-score-adj 5 --no-resolve-image app:1')
    const inspect = (apiVersion: string) => project.succeed('service inspect web', { apiVersion })
    t.notRegex(await inspect('1.41'), /OomScoreAdj/)
    await project.succeed('service scale web=2', { apiVersion: '1.46' })
    t.regex(await inspect('1.46'), /"OomScoreAdj": 5/)
    await project.succeed('service scale web=1', { apiVersion: '1.41' })
    t.is(sim.service('web')!.spec!.task!.container!.oomScoreAdj, 5, 'the manager keeps what the client does not know')
  }),
)

test.serial("compose runs on a manager's engine with that host's files, and deploy takes the project over", (t) =>
  simulate({}, async (sim) => {
    const project = shop(sim, { volumes: ['./data:/data'], restart: 'always' })
    await project.succeed('compose up -d', { host: 'm2' })
    const [container] = sim.standaloneContainers()
    t.deepEqual([container!.name, container!.host.name, container!.files.list('/data')], ['shop-web-1', 'm2', []])
    container!.files.write('/data/rows', 'on m2')
    sim.programs.push(({ command }) => (command[0] === 'check' ? { runMs: 100, exitCode: 4 } : undefined))
    t.like(await project.run('compose run --rm web check', { host: 'm2' }), { status: 4 })
    await project.succeed('compose stop', { host: 'm2' })
    t.false(container!.isRunning)
    await project.succeed('compose down', { host: 'm2' })
    t.is(sim.host('m2')!.containers.size, 0)

    await project.succeed('compose up -d', { host: 'm2' })
    await sim.host('m2')!.powerOff(20_000)
    await sim.until('it has restarted', () => sim.standaloneContainers().length === 1 && sim.host('m2')!.isConnected)
    await sim.clock.sleep(10_000)
    t.regex(await project.succeed('deploy'), /Takeover/)
    t.deepEqual([web(sim).files.read('/data/rows'), sim.standaloneContainers()], ['on m2', []])
  }),
)

test.serial('a deployer is limited by its role, its stacks and their quota, and is audited', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const project = shop(sim, { volumes: ['./conf:/conf:ro'] })
    for (const line of ['access enable --ssh-only', 'user create bob --role deployer --stack shop'])
      await project.succeed(line)
    await project.succeed('stack quota set --replicas 2 shop')
    const refusal = async (line: string, user = 'bob'): Promise<string> => {
      const { status, stderr } = await project.run(line, { user })
      t.is(status, 1, line)
      return stderr
    }
    await project.succeed('deploy', { user: 'bob' })
    t.is(web(sim).files.read('/conf/app.conf'), 'one')
    t.regex(await refusal('service scale shop_web=3'), /quota/)
    t.regex(await refusal('deploy -p other'), /bob/)
    t.regex(await refusal('node update --availability drain w1'), /needs the role admin, and user bob is a deployer/)
    t.regex(await refusal('stack ls', 'nobody'), /nobody/)
    t.regex(await project.succeed('audit'), /bob .*shop/)
  }),
)

test.serial('stack deploy --prune removes a service that the file has lost', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const project = shop(sim)
    project.write({ 'two.yaml': JSON.stringify({ services: { web: { image: APP }, cron: { image: APP } } }) })
    await project.succeed('stack deploy --detach=false -c two.yaml shop')
    t.is(sim.containers().length, 2)
    await project.succeed('deploy --prune --detach')
    await sim.until('only the new task runs', () => sim.containers().length === 1 && web(sim)?.files.read('/data/rows'))
    t.is(sim.service('shop_cron'), null)
  }),
)
