// One image for each name of a project, and what its copies share with it (docs/internals/updates.md).
import test from 'ava'
import { DeployedService, DeployRequest } from '#proto'
import { withProjectImages } from '../../../../src/manager/deploys/projects/images.js'
import { rehearsalFlags } from '../../../../src/manager/deploys/updates/scheduled-uses.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { publishImages } from './containers.js'
import { REPOSITORY } from './project.js'

const IMAGE = `${REPOSITORY}:1`
const SERVER = { image: IMAGE, restart: 'always' }

const publish = (sim: Simulation, release: string) =>
  sim.registry.publish(IMAGE, { files: { '/etc/app/release': release } })
const task = (sim: Simulation, service: string) => sim.containers(service)[0]!
const releases = (sim: Simulation, ...services: string[]) =>
  services.map((service) => task(sim, `shop_${service}`).files.read('/etc/app/release')).join()
const file = (services: object, more: object = {}) => ({
  'compose.yaml': JSON.stringify({ name: 'shop', services, ...more }),
})

test.serial('services with one image name get one image, which the leader resolves', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    publishImages(sim)
    publish(sim, 'a')
    const settings = { 'x-shoal': { updates: 'notify' }, volumes: { data: null } }
    const web = { ...SERVER, volumes: ['data:/data'] }
    const project = new Checkout(sim, 'shop', file({ web }, settings))
    await project.succeed('deploy')
    t.deepEqual(rehearsalFlags(sim.view(), 'shop'), [], 'its data has no size')
    const { spec: before } = sim.service('shop_web')!

    publish(sim, 'b')
    project.write(file({ web, worker: SERVER }, settings))
    await project.succeed('deploy')
    t.is(releases(sim, 'web', 'worker'), 'a,a')
    await project.succeed('deploy --pull web')
    t.is(releases(sim, 'web', 'worker'), 'b,a')
    const index = publish(sim, 'c')
    await project.succeed('deploy')
    t.is(releases(sim, 'web', 'worker'), 'b,b')

    // This request was made before the image had changed.
    const { spec, meta } = sim.service('shop_web')!
    const services = [true, false].map((keepsImage) => DeployedService.create({ spec: before, keepsImage }))
    const [kept, given] = withProjectImages(sim.view(), DeployRequest.create({ stack: 'shop', services }))
    t.deepEqual([kept!.spec!.task!.container!.image, kept!.unchangedAt], [spec!.task!.container!.image, meta!.version])
    t.is(given, services[1])

    await project.succeed('deploy --pull')
    const { id } = task(sim, 'shop_web')
    sim.registry.publishIndex(IMAGE, { amd64: index, s390x: publish(sim, 'other') })
    await project.succeed('deploy --pull')
    t.is(task(sim, 'shop_web').id, id, 'only the image for another platform is new')
    await sim.clock.sleep(90_000)
    t.notRegex(await project.succeed('status'), /NEWER/)
  }),
)

test.serial('a failure and a rollback reject their images, also before the project has the setting updates', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    publishImages(sim)
    publish(sim, 'a')
    const project = new Checkout(sim, 'shop', file({ web: SERVER }))
    await project.succeed('deploy')
    const rolledBack = publish(sim, 'b')
    await project.succeed('deploy')
    await project.succeed('stack rollback shop')
    const failed = sim.registry.publish(IMAGE, { behaviour: { failure: 'pull' } })
    t.is((await project.run('deploy')).status, 1)
    await sim.clock.sleep(30_000)
    const [tag] = sim.view().get('projectRecord', 'shop')!.updates!.tags
    t.deepEqual(
      tag!.digests.flatMap(({ digest, isSkipped }) => (isSkipped ? digest : [])),
      [rolledBack, failed],
    )
  }),
)

test.serial("a copy has its source's host names, and its build does not reach the source", (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    publishImages(sim)
    const image = 'shop/app'
    const services = (setting: number) => ({
      web: { image, build: 'web', restart: 'always' },
      worker: { image, restart: 'always', environment: { setting } },
      tool: { build: 'tool', restart: 'always' },
    })
    const project = new Checkout(sim, 'shop', {
      ...file(services(0)),
      'web/Dockerfile': `FROM ${IMAGE}\nCOPY code /code`,
      'web/code': 'main',
      'tool/Dockerfile': `FROM ${image}\nENV TOOL=1`,
    })
    await project.succeed('deploy')
    project.write({ 'web/code': 'branch' })
    await project.succeed('deploy -p staging --copy-of shop')
    const [original, copied] = ['shop_web', 'staging_web'].map((name) => task(sim, name).record.config)
    t.is(copied!.Hostname, original!.Hostname)
    t.deepEqual([original!.Labels?.['shoal.copy-of'], copied!.Labels?.['shoal.copy-of']], [undefined, 'shop'])
    const { id } = task(sim, 'staging_web')
    await project.succeed('deploy -p staging')
    t.is(task(sim, 'staging_web').id, id)
    await project.succeed('stack rm --volumes staging')

    const codeAfter = async (line: string, service: string, setting: number) => {
      project.write({ ...file(services(setting)), 'web/code': 'main' })
      await project.succeed(line)
      return task(sim, `shop_${service}`).files.read('/code')
    }
    t.is(await codeAfter('deploy worker', 'worker', 1), 'main')
    t.is(await codeAfter('deploy --no-build web worker', 'worker', 2), 'main')
    project.write({ 'tool/Dockerfile': `FROM ${image}\nENV TOOL=2` })
    t.is(await codeAfter('deploy tool', 'tool', 2), 'main')

    project.write({ 'web/code': 'next' })
    await project.succeed('deploy web')
    t.is(await codeAfter('deploy worker', 'worker', 2), 'next')
  }),
)

test.serial("--no-build does not deploy another deploy's build of a stack's image", (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    publishImages(sim)
    const web = { image: 'stack.shoal/shop/web', build: 'web', restart: 'always' }
    const files = { 'web/Dockerfile': `FROM ${IMAGE}\nCOPY code /code`, 'web/code': 'main' }
    const project = new Checkout(sim, 'shop', { ...file({ web }), ...files })
    await project.succeed('deploy')
    await project.succeed('deploy --no-build')
    project.write({ 'web/code': 'other' })
    await project.succeed('deploy')
    await project.succeed('stack rollback shop')
    project.write(files)
    const { status, stderr } = await project.run('deploy --no-build')
    t.deepEqual([status, /is now a build that the stack does not run/.test(stderr)], [1, true])
    await project.succeed('deploy')
    t.is(task(sim, 'shop_web').files.read('/code'), 'main')
  }),
)

test.serial('--build builds on the manager that has built the image, and on no other', (t) =>
  simulate({ hosts: ['m1', 'm2', 'm3'] }, async (sim) => {
    publishImages(sim)
    const project = new Checkout(sim, 'shop', {
      ...file({ web: { build: '.', restart: 'always' } }),
      Dockerfile: `FROM ${IMAGE}\nRUN upgrade`,
    })
    const restarts = async (line: string, host: string): Promise<boolean> => {
      const { id } = task(sim, 'shop_web')
      await project.succeed(line, { host })
      return task(sim, 'shop_web').id !== id
    }
    await project.succeed('deploy', { host: 'm1' })
    t.false(await restarts('deploy --build', 'm1'), 'with the cache')
    sim.hosts[0]!.imageDisk.buildCache.clear()
    t.false(await restarts('deploy', 'm1'))
    t.false(await restarts('deploy --build', 'm2'))
    t.regex(await project.succeed('deploy --build', { host: 'm2' }), /For --build, deploy through m1/)
    t.true(await restarts('deploy --build', 'm1'))
  }),
)
