import test, { type ExecutionContext } from 'ava'
import { DeploymentState, MoveVolumeRequest, type ServiceSpec, UpdateConfig, UpdateOrder, UpdateState } from '#proto'
import { explainService } from '../../../src/manager/explain/explain.js'
import {
  conditionOf,
  createService,
  deployStack,
  requireService,
  type ServiceOptions,
  serviceSpec,
  untilAvailable,
  updateService,
  withImage,
} from './commands.js'
import { runScript } from './scripted-cluster.js'
import type { Simulation } from './simulation.js'

const START_FIRST = { update: UpdateConfig.create({ parallelism: 1, order: UpdateOrder.START_FIRST }) }

const data = (writers?: string, more: ServiceOptions = {}): ServiceOptions => ({
  volumes: ['data'],
  volumeLabels: { 'shoal.home': 'one', ...(writers && { 'shoal.writers': writers }) },
  ...more,
})
const scaled = (spec: ServiceSpec): ServiceSpec => ({ ...spec, mode: { ...spec.mode!, replicated: { replicas: 2 } } })

const script = (title: string, run: (t: ExecutionContext, sim: Simulation) => Promise<void>): void =>
  test.serial(title, (t) => runScript({ hosts: ['m1', 'w1'] }, (sim) => run(t, sim)))

/** The fewest and the most containers that run from now on. */
function countContainers(sim: Simulation): { min: number; max: number } {
  const range = { min: sim.containers().length, max: sim.containers().length }
  const count = (): void => {
    range.min = Math.min(range.min, sim.containers().length)
    range.max = Math.max(range.max, sim.containers().length)
  }
  sim.containerStarted.on(count)
  sim.clock.every(10, count)
  return range
}

async function update(sim: Simulation, name: string, change: (spec: ServiceSpec) => ServiceSpec): Promise<string[]> {
  const { warnings } = await updateService(sim, name, change)
  await sim.until('it is updated', () => sim.service(name)!.updateStatus?.state === UpdateState.UPDATE_COMPLETED)
  return warnings
}

script('a renamed service waits for the old one and says so, and runs once that is pruned', async (t, sim) => {
  await deployStack(sim, 'shop', [serviceSpec('shop_db', data())])
  const range = countContainers(sim)
  const renamed = [serviceSpec('shop_pg', data('one'))]
  const { state, error } = await deployStack(sim, 'shop', renamed, { prune: false })
  const cause = /volume data is in use by container shop_db\b/
  t.is(state, DeploymentState.DEPLOYMENT_FAILED)
  t.regex(error, cause)
  t.is(conditionOf(sim, 'shop_pg').reason, 'volume_in_use')
  t.regex(explainService(sim.view(), requireService(sim, 'shop_pg'), null, sim.clock.now()).tasks[0]!.why, cause)
  await sim.until('status names it', () => sim.problems().some((problem) => cause.test(problem.cause)), 300_000)
  t.is((await deployStack(sim, 'shop', renamed)).state, DeploymentState.DEPLOYMENT_SUCCEEDED)
  t.is(sim.containers('shop_pg').length, 1)
  t.is(range.max, 1)
})

script('a rename with prune has one writer, also if the old task is slow to stop', async (t, sim) => {
  sim.images.set('app:1', { stopMs: 80_000 })
  await deployStack(sim, 'shop', [serviceSpec('shop_db', data('one'))])
  const range = countContainers(sim)
  await deployStack(sim, 'shop', [serviceSpec('shop_pg', data('one'))])
  await untilAvailable(sim, 'shop_pg')
  t.is(range.max, 1)
})

script('several tasks on a volume for one writer are refused, unless each has its own', async (t, sim) => {
  const refused = { message: /volume data has the label shoal.writers=one, but several tasks/ }
  await createService(sim, 'db', data(' One '))
  await t.throwsAsync(updateService(sim, 'db', scaled), refused)
  await t.throwsAsync(createService(sim, 'unlabelled', { volumes: ['data'], replicas: 2 }), refused)
  await t.throwsAsync(createService(sim, 'global', data('one', { mode: { global: {} } })), refused)
  const job = { replicatedJob: { maxConcurrent: 2, totalCompletions: 4 } }
  await t.throwsAsync(createService(sim, 'job', data('one', { mode: job })), refused)
  await createService(sim, 'slots', data('one', { volumes: ['data-{{.Task.Slot}}'], replicas: 2 }))
  await createService(sim, 'nodes', {
    volumes: ['own'],
    volumeLabels: { 'shoal.writers': 'one' },
    mode: { global: {} },
  })
  for (const name of ['db', 'slots', 'nodes']) await untilAvailable(sim, name)
  t.regex((await createService(sim, 'second', data('one'))).warnings.join(), /is also written by db/)
})

for (const before of ['shared', 'one', undefined])
  script(`a start-first release from ${before ?? 'no label'} to shared`, async (t, sim) => {
    await createService(sim, 'web', data(before, { spec: START_FIRST }))
    await untilAvailable(sim, 'web')
    const range = countContainers(sim)
    t.deepEqual(
      await update(sim, 'web', () => serviceSpec('web', data('shared', { image: 'app:2', spec: START_FIRST }))),
      [],
    )
    t.deepEqual(range, before === 'one' ? { min: 0, max: 1 } : { min: 1, max: 2 })
  })

script('a move of a shared volume stops its users first', async (t, sim) => {
  const { warnings } = await createService(sim, 'web', data('shared', { replicas: 2, spec: START_FIRST }))
  t.deepEqual(warnings, [])
  await untilAvailable(sim, 'web')
  const target = sim.hosts.find((host) => host !== sim.containers()[0]!.host)!
  const range = countContainers(sim)
  await sim.call(({ features }) =>
    features.volumes.move(MoveVolumeRequest.create({ name: 'data', nodeId: target.nodeId })),
  )
  await sim.until('both have moved', () => sim.containers().filter(({ host }) => host === target).length === 2)
  t.deepEqual(range, { min: 0, max: 2 })
})

script(
  'a start-first update of a database without labels stops the old task when the node asks for it',
  async (t, sim) => {
    for (const image of ['db:1', 'db:2']) sim.images.set(image, { isDatabase: true })
    await createService(sim, 'db', { image: 'db:1', volumes: ['data'], spec: START_FIRST })
    await untilAvailable(sim, 'db')
    const range = countContainers(sim)
    await update(sim, 'db', (spec) => withImage(spec, 'db:2'))
    t.is(range.max, 1)
  },
)

script('another value is refused', async (t, sim) => {
  await createService(sim, 'db', data('one'))
  await t.throwsAsync(
    updateService(sim, 'db', () => serviceSpec('db', data('onee'))),
    { message: /shoal.writers=onee of volume .*: use one or shared/ },
  )
})
