import test from 'ava'
import {
  DeployedService,
  DeploymentOptions,
  DeploymentState,
  FailingRoute,
  GatewayStatus,
  RestartCondition,
  RestartPolicy,
  UpdateConfig,
  UpdateOrder,
} from '#proto'
import { NetworkState } from '../../../src/manager/dispatcher/network-state.js'
import { gatewayNetwork } from '../../../src/manager/objects/index.js'
import { conditionOf, deployStack, imageOf, serviceSpec } from './commands.js'
import { runStep, simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { deploySlow, NEVER, OF_PROJECT, slowStarts } from './workloads/slow-starts.js'

const {
  DEPLOYMENT_SUCCEEDED: SUCCEEDED,
  DEPLOYMENT_FAILED: FAILED,
  DEPLOYMENT_ROLLED_BACK: ROLLED_BACK,
} = DeploymentState
const MINUTE = 60_000
const OPTIONS = { hosts: ['m1', 'w1'], workloads: [slowStarts] }
const options = DeploymentOptions.create({ rollbackOnFailure: true })
const causeOf = (sim: Simulation, name: string): string =>
  sim.problems().find((p) => p.subject.name === name)?.cause ?? ''

test.serial('a deploy of a project waits for the port, and an old task that starts first stays until then', (t) =>
  simulate({ ...OPTIONS, hosts: ['m1', 'm2', 'm3'] }, async (sim) => {
    const update = UpdateConfig.create({ order: UpdateOrder.START_FIRST })
    const beganMs = sim.time.now
    const deployed = deploySlow(sim, 'slow', 2 * MINUTE, { spec: { update } })
    await runStep(sim, { name: 'election' })
    await sim.clock.sleep(beganMs + 100_000 - sim.time.now)
    t.is(sim.containers('slow_web').length, 2)
    t.like(conditionOf(sim, 'slow_web'), {
      state: 'progressing',
      serving: 1,
      message: 'waiting for a task to accept connections on port 80',
    })
    const networks = new NetworkState()
    networks.reset(sim.view(), 1)
    const { endpoints } = networks.full(gatewayNetwork(sim.view())!.id)!
    const own = endpoints.filter(({ serviceId }) => serviceId === sim.service('slow_web')!.id)
    t.deepEqual(own.map(({ ready, listening }) => `${ready} [${listening?.ports}]`).sort(), ['true [80]', 'true []'])
    t.is((await deployed).state, SUCCEEDED)
    t.true(sim.time.now - beganMs > 2 * MINUTE + 5000, 'the monitor period begins when the port opens')
  }),
)

test.serial('a port that never opens fails a project after 15 minutes without a rollback, and no stack deploy', (t) =>
  simulate(OPTIONS, async (sim) => {
    t.is((await deploySlow(sim, 'plain', NEVER)).state, SUCCEEDED)
    t.regex(causeOf(sim, 'plain_web'), /does not accept connections on port 80/)

    const good = imageOf(sim.service('slow_web')!.spec)
    t.is((await deploySlow(sim, 'slow', NEVER, { timeoutMs: MINUTE })).state, ROLLED_BACK)
    t.is(imageOf(sim.service('slow_web')!.spec), good)

    const beganMs = sim.time.now
    const plain = sim.containers('plain_web')[0]!
    const { state, error } = await deploySlow(sim, 'slow', NEVER)
    t.is(state, FAILED)
    t.regex(error, /port 80 after 15 minutes\nnothing is stopped or rolled back/)
    t.is(Math.floor((sim.time.now - beganMs) / MINUTE), 15)
    t.not(sim.containers('slow_web')[0]!.image, good)
    t.true(plain.isRunning)

    // The migration ends at last.
    const [migrating] = sim.containers('slow_web')
    migrating!.listensFromMs = sim.time.now
    sim.images.set(migrating!.image, { listenMs: 0 })
    await sim.until('it is available', () => conditionOf(sim, 'slow_web').state === 'available', MINUTE)
  }),
)

test.serial('a longer timeout is honoured, and a limit on the error rate rolls a closed port back', (t) =>
  simulate({ ...OPTIONS, hosts: ['m1'] }, async (sim) => {
    t.is((await deploySlow(sim, 'slow', 17 * MINUTE, { timeoutMs: 20 * MINUTE })).state, SUCCEEDED)
    await deploySlow(sim, 'slow', 0)
    const { state, error } = await deploySlow(sim, 'slow', NEVER, { labels: { 'shoal.domain.max-error-rate': '5%' } })
    t.is(state, ROLLED_BACK)
    t.regex(error, /has not opened its port in time/)
  }),
)

test.serial(
  'with a limit on the error rate, a closed port is rolled back after visitors have got errors for a minute',
  (t) =>
    simulate({ ...OPTIONS, hosts: ['m1'] }, async (sim) => {
      const host = sim.hosts[0]!
      const deploy = async (stack: 'slow' | 'plain', listenMs: number) => {
        const { gateway } = sim.view().get('node', host.nodeId)!.description!
        const failingRoutes = [FailingRoute.create({ domain: `${stack}.internal` })]
        host.describe({ gateway: GatewayStatus.create({ ...gateway, failingRoutes }) })
        const beganMs = sim.time.now
        const { state } = await deploySlow(sim, stack, listenMs, { labels: { 'shoal.domain.max-error-rate': '5%' } })
        host.describe({})
        return [state, sim.time.now - beganMs < 2 * MINUTE]
      }
      t.deepEqual(await deploy('slow', NEVER), [ROLLED_BACK, true])
      t.deepEqual(await deploy('plain', NEVER), [ROLLED_BACK, true])
      t.is((await deploy('slow', 45_000))[0], SUCCEEDED)
    }),
)

test.serial('a wrong port in the label alone is rolled back, and its correction is deployed', (t) =>
  simulate(OPTIONS, async (sim) => {
    const image = imageOf(sim.service('slow_web')!.spec)
    const withPort = (port: number, own = image) =>
      deploySlow(sim, 'slow', 0, { image: own, labels: { 'shoal.domain': `slow.internal:${port}` } })
    const [before] = sim.containers('slow_web')
    const { state, error } = await withPort(3000)
    t.is(state, ROLLED_BACK)
    t.regex(error, /does not accept connections on port 3000 \(it listens on 80\)/)
    t.true(before!.isRunning)

    sim.images.set('other', { listenMs: 0 })
    const wrong = withPort(3000, 'other')
    await sim.clock.sleep(MINUTE)
    t.is((await withPort(80, 'other')).state, SUCCEEDED)
    t.is((await wrong).state, DeploymentState.DEPLOYMENT_SUPERSEDED)
  }),
)

test.serial("another service's failure is rolled back without waiting for a port", (t) =>
  simulate(OPTIONS, async (sim) => {
    sim.images.set('closed', { listenMs: NEVER }).set('postgres', { runMs: 100, exitCode: 1 })
    const web = serviceSpec('slow_web', {
      image: 'closed',
      labels: { 'shoal.domain': 'slow.internal' },
      container: OF_PROJECT,
    })
    const beganMs = sim.time.now
    const db = serviceSpec('slow_db', { image: 'postgres', container: OF_PROJECT })
    const { state, error } = await deployStack(sim, 'slow', [web, db], { options })
    t.is(state, ROLLED_BACK)
    t.regex(error, /^service slow_db: .*\nservice slow_web: waiting for/)
    t.true(sim.time.now - beganMs < MINUTE)
  }),
)

test.serial('an application of a project may exit for minutes while a new database is set up', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const deploy = async (stack: string, { failsMs = NEVER, container = OF_PROJECT as object, volumes = ['data'] }) => {
      const image = `exits:${sim.next('exiting image')}`
      sim.images.set(image, { runMs: 100, exitCode: 1 })
      if (failsMs < NEVER) sim.clock.after(failsMs, () => sim.images.delete(image))
      const beganMs = sim.time.now
      const specs = [
        serviceSpec(`${stack}_app`, { image, container }),
        serviceSpec(`${stack}_db`, { volumes: volumes.map((name) => `${stack}_${name}`), container }),
      ]
      const { state } = await deployStack(sim, stack, specs, { options })
      return [state, Math.floor((sim.time.now - beganMs) / MINUTE)]
    }
    await deployStack(sim, 'updated', [serviceSpec('updated_app', { container: OF_PROJECT })])
    const results = await Promise.all([
      deploy('new', { failsMs: 2 * MINUTE }),
      deploy('updated', { failsMs: 2 * MINUTE }),
      deploy('broken', {}),
      deploy('stateless', { volumes: [] }),
      deploy('stack', { container: {} }),
    ])
    t.deepEqual(results, [
      [SUCCEEDED, 2],
      [SUCCEEDED, 2],
      [ROLLED_BACK, 5],
      [ROLLED_BACK, 0],
      [ROLLED_BACK, 0],
    ])
    // Its database is no longer new.
    t.deepEqual(await deploy('new', {}), [ROLLED_BACK, 0])
  }),
)

test.serial('a new service that has to become healthy fails its deploy if it exits with 0', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    sim.images.set('help', { startMs: 3000, runMs: -2000 })
    const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_ON_FAILURE })
    const db = serviceSpec('shop_db', { image: 'help', container: OF_PROJECT, task: { restart } })
    const dependencies = [{ name: 'shop_db', condition: 'service_healthy', isOptional: false }]
    const services = [
      DeployedService.create({ spec: db }),
      DeployedService.create({ spec: serviceSpec('shop_app', { container: OF_PROJECT }), dependencies }),
    ]
    const { state, error } = await deployStack(sim, 'shop', [], { services })
    t.is(state, FAILED)
    t.regex(error, /shop_db: task: exited with status 0/)
    t.falsy(sim.service('shop_app'))
  }),
)
