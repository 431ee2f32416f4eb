// What scripts do with a project: they delete files, stop it, run commands in it, and deploy it from a symbolic link.
import { rmSync, symlinkSync } from 'node:fs'
import test, { type ExecutionContext } from 'ava'
import { stringify } from 'yaml'
import { WEBHOOK_URL } from '../model/receiver.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { publishImages } from './containers.js'
import { REPOSITORY } from './project.js'

const MINUTE_MS = 60_000
const LARGE = 'x'.repeat(150_000)

function composeText(keys: object = {}, more: object = {}): string {
  const web = { image: `${REPOSITORY}:1`, restart: 'always', deploy: { update_config: { monitor: '1s' } }, ...keys }
  return stringify({ services: { web }, ...more })
}
const served = (sim: Simulation, path: string): string[] => sim.containers('shop_web')[0]!.files.list(path)
const remove = ({ directory }: Checkout, path: string): void => rmSync(`${directory}/${path}`)

function testProject(title: string, script: (t: ExecutionContext, sim: Simulation) => Promise<void>): void {
  test.serial(title, (t) =>
    simulate({ hosts: ['m1'] }, (sim) => {
      publishImages(sim)
      return script(t, sim)
    }),
  )
}

for (const [title, mount, settings] of [
  ['read-only', './dist:/www:ro', {}],
  ['writable', './dist:/www', {}],
  ['followed', './dist:/www', { 'x-shoal': { follow_paths: ['./dist'] } }],
] as const)
  testProject(`only its sender deletes most of a ${title} directory, and no change is withheld`, async (t, sim) => {
    const files = { 'compose.yaml': composeText({ volumes: [mount] }, settings), 'dist/index.html': 'old' }
    const project = new Checkout(sim, 'shop', { ...files, 'dist/app.js.map': LARGE })
    await project.succeed('deploy')

    const clone = new Checkout(sim, 'shop', { ...files, 'dist/README.md': 'new' }, sim.laptop('bob'))
    for (const _ of [1, 2]) t.regex(await clone.succeed('deploy'), /Keep .\/dist as it was deployed/)
    clone.write({ 'dist/index.html': 'new' })
    const { status, stderr } = await clone.run('deploy')
    t.is(status, 1)
    t.regex(stderr, /has changed files.*--allow-missing .\/dist/s)
    t.deepEqual(served(sim, '/www'), ['app.js.map', 'index.html'])

    remove(project, 'dist/app.js.map')
    t.notRegex(await project.succeed('deploy'), /Keep/)
    t.deepEqual(served(sim, '/www'), ['index.html'])
    remove(project, 'dist/index.html')
    t.regex(await project.succeed('deploy'), /Keep .\/dist .* only placeholders/)
  })

testProject('a stopped project is the last line of its deploy, and one alert', async (t, sim) => {
  const project = new Checkout(sim, 'shop', { 'compose.yaml': composeText() })
  const causes = (): string[] =>
    sim.receiver.notifications.flatMap(({ status, kind, cause }) =>
      status === 'firing' && kind === 'deploy_stopped' ? cause : [],
    )
  await project.succeed(`alert add ops --webhook ${WEBHOOK_URL}`)
  for (const line of ['deploy', 'compose stop', 'deploy', 'compose start', 'compose stop']) await project.succeed(line)
  await sim.clock.sleep(5 * MINUTE_MS)
  t.regex(await project.succeed('deploy'), /nothing runs. To start it, run "shoal compose start"\n$/)
  await sim.clock.sleep(14 * MINUTE_MS)
  t.regex(await project.succeed('deploy -q -p shop web'), /run "shoal compose -p shop start web"\n$/)
  t.deepEqual(causes(), [])
  await sim.clock.sleep(17 * MINUTE_MS)
  t.deepEqual(causes(), ['it was deployed 15 minutes ago, but shop_web is still stopped'])
})

testProject("compose run names the stack's data and outdated variables, and takes a restore point", async (t, sim) => {
  const project = new Checkout(sim, 'shop', {
    'compose.yaml': composeText({ volumes: ['./data:/data'], env_file: 'web.env' }),
    'web.env': 'MODE=old\nFORMAT={{x}}',
  })
  await project.succeed('protect --size 256M --no-rehearse')
  await project.succeed('deploy')
  const first = await project.run('compose run --rm web true')
  t.regex(first.stderr, /the data of the deployed stack shop.*shoal volume points shop_data.group/)
  t.notRegex(first.stderr, /WARNING/)
  t.regex(await project.succeed('volume points shop_data.group'), /before run/)
  project.write({ 'web.env': 'MODE=new\nFORMAT={{x}}' })
  t.regex((await project.run('compose run --rm web true')).stderr, /deployed values of MODE, not/)
  t.notRegex((await project.run('compose run --rm -e MODE=new web true')).stderr, /WARNING/)
})

testProject("a path is found from the target of a project's link, and users' files all arrive", async (t, sim) => {
  const app = new Checkout(sim, 'app', {
    'releases/1/compose.yaml': composeText({ volumes: ['../../shared:/shared'] }),
    ...{ 'shared/report': '1', 'shared/._report': '1', 'shared/desktop.ini': '1' },
  })
  symlinkSync('releases/1', `${app.directory}/shop`)
  const inLink = { cwd: `${app.directory}/releases/1`, env: { PWD: `${app.directory}/shop` } }
  const all = ['._report', 'desktop.ini', 'report']
  await app.succeed('deploy', inLink)
  t.deepEqual(served(sim, '/shared'), all)
  t.regex(await app.succeed('deploy', inLink), /^Data ..\/..\/shared: unchanged/m)
  app.write({ 'shared/report': '2' })
  t.regex(await app.succeed('deploy', inLink), /^Data ..\/..\/shared: changed/m)
  t.deepEqual(served(sim, '/shared'), all)

  app.write({ 'releases/1/compose.yaml': composeText({ volumes: ['../../shared:/shared', '../shared:/other:ro'] }) })
  t.regex((await app.run('deploy', inLink)).stderr, /write all paths relative to one of them/)
})
