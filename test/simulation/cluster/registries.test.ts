// Services return without their registry, and the forecast says when they would not.
import test from 'ava'
import { MoveVolumeRequest } from '#proto'
import { BUSY_NODE_TIMEOUT_MS } from '../../../src/manager/images/options.js'
import { createService } from './commands.js'
import { type RegistryScenario, runRegistryTrial } from './forecast/registry-trial.js'
import { brokenPromises, promisedFor } from './forecast/trial.js'
import { runScript } from './scripted-cluster.js'

const BASE = { seed: 3, hasClusterLogin: false, isPinned: true, waitMs: 40_000, shortDisks: 'never' } as const

const CASES: Record<string, [outcome: 'returns' | 'needs an operator' | 'not serving', scenario: RegistryScenario]> = {
  'a spare copy replaces a registry that goes away': ['returns', { ...BASE, fault: 'goes away' }],
  'a spare copy replaces a tag that the registry forgets': [
    'returns',
    { ...BASE, fault: 'forgets the manifests', isPinned: false },
  ],
  "without a spare copy, the cluster's login replaces an expired token": [
    'returns',
    { ...BASE, fault: 'expires the token', hasClusterLogin: true, waitMs: 0, shortDisks: 'from the start' },
  ],
  'a spare copy that has given way does not count': [
    'needs an operator',
    { ...BASE, fault: 'expires the token', shortDisks: 'later' },
  ],
}
for (const [title, [outcome, scenario]] of Object.entries(CASES))
  test.serial(`after a power failure, ${title}`, async (t) => {
    const trial = await runRegistryTrial(scenario)
    t.deepEqual(brokenPromises(trial), [])
    t.is(promisedFor(trial.forecast, 'web').Outcome, outcome)
    t.is(trial.services.find(({ name }) => name === 'web')!.happened.Outcome, outcome)
  })

test.serial('a node that is slow to report its images delays a forecast once, however many there are', (t) =>
  runScript({ hosts: ['m1', 'w1', 'w2'] }, async (sim) => {
    for (let i = 0; i < 27; i++) {
      const image = `registry.test/app${i}:1`
      await createService(sim, `stack${i % 9}_app${i}`, { image: `${image}@${sim.registry.publish(image)}` })
    }
    await sim.until('all tasks run', () => sim.containers().length === 27, 60_000)
    sim.host('w2')!.daemon!.engine.distribution.handleQuery = () => new Promise(() => {})
    const beganMs = sim.time.now
    await sim.leader()!.daemon!.manager!.features.forecast.get({ nodes: [] })
    t.log(sim.time.now - beganMs)
    t.true(sim.time.now - beganMs < BUSY_NODE_TIMEOUT_MS + 2000)
  }),
)

test.serial('a move stops its task only when the target has the image, and fails if it cannot get that', (t) =>
  runScript({ hosts: ['m1', 'w1', 'w2'], cluster: { volumeHomes: true } }, async (sim) => {
    const image = `registry.test/db:1@${sim.registry.publish('registry.test/db:1')}`
    await createService(sim, 'db', { image, volumes: ['db'] })
    await sim.until('the task runs', () => sim.containers('db')[0]?.isHealthy, 60_000)
    await sim.clock.sleep(2000)
    const old = sim.containers('db')[0]!
    const target = sim.hosts.findLast((host) => host !== old.host)!
    const volume = () => sim.view().byName('volume', 'db')!
    const move = () =>
      sim.call(({ features }) => features.volumes.move(MoveVolumeRequest.create({ name: 'db', nodeId: target.nodeId })))
    const { engine } = target.daemon!
    const ensureImage = engine.ensureImage.bind(engine)

    engine.ensureImage = () => Promise.reject(new Error('no source'))
    await move()
    await sim.until('the move has failed', () => volume().lastMove, 60_000)
    t.regex(volume().lastMove!.error, /failed to fetch image registry.test\/db:1.*no source.*--force/)
    t.true(old.isRunning)

    engine.ensureImage = ensureImage
    sim.registry.failure = new Error('the registry is down')
    await move()
    await sim.until('the task is to stop', () => sim.view().get('task', old.task.id)!.replace !== null, 60_000)
    t.truthy(engine.images.store.find(image))
  }),
)
