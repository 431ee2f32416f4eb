import test, { type ExecutionContext } from 'ava'
import { ContainerSpec, Placement, ResourceRequirements, Resources, type TaskSpec, UpdateState } from '#proto'
import { type ServiceOptions, startCluster } from '../support/cluster.js'

const cpus = (count: number): ResourceRequirements =>
  ResourceRequirements.create({ reservations: Resources.create({ nanoCpus: count * 1e9 }) })

const SERVICES: Record<string, ServiceOptions> = {
  'replicas above the limit per node': { replicas: 5, task: { placement: Placement.create({ maxReplicas: 1 }) } },
  'replicas without resources': { replicas: 5, task: { resources: cpus(6) } },
  'a global task on a node that is too small': { mode: { global: {} }, task: { resources: cpus(6) } },
}

/** A service of which three tasks run, and others are pending. */
async function short(t: ExecutionContext, options: ServiceOptions) {
  const c = await startCluster(3)
  t.teardown(() => c.stop())
  if (options.mode) await c.addNode('a-small-one', { resources: Resources.create({ nanoCpus: 1e9 }) })
  const id = await c.createService('web', options)
  await c.clock.advance(10_000)
  t.is(c.running(id).length, 3)
  const update = async (task: Partial<TaskSpec>): Promise<string[]> => {
    await c.updateService(id, (spec) => ({ ...spec, task: { ...spec.task!, ...task } }))
    await c.clock.advance(60_000)
    return c.running(id).map((x) => x.spec!.container!.image)
  }
  return { c, id, update }
}

for (const [name, options] of Object.entries(SERVICES)) {
  test(`an update goes on past ${name}, and says why it is not complete`, async (t) => {
    const { c, id, update } = await short(t, options)
    if (!options.mode) {
      // The slot that is updated first is among the pending ones.
      await c.lose(c.running(id).find((task) => task.slot === 1)!.nodeId)
      await c.clock.advance(1000)
    }
    const count = c.running(id).length
    t.deepEqual(await update({ container: ContainerSpec.create({ image: 'v2' }) }), Array(count).fill('v2'))
    t.is(c.updateState(id), UpdateState.UPDATE_UPDATING)
    t.regex(c.service(id).updateStatus!.message, /; blocked: .*no suitable node/)
  })

  test(`with ${name}, updates that fit nowhere stop no task`, async (t) => {
    const { update } = await short(t, options)
    for (const count of [100, 200]) t.is((await update({ resources: cpus(count) })).length, 3)
  })
}

test('repeated updates that give up CPUs and fit nowhere stop one task, not one each', async (t) => {
  const { update } = await short(t, { replicas: 3, task: { resources: cpus(6) } })
  for (const nanoCpus of [1e9, 2e9, 3e9]) {
    const resources = ResourceRequirements.create({
      reservations: Resources.create({ nanoCpus, memoryBytes: 2 ** 40 }),
    })
    t.is((await update({ resources })).length, 2)
  }
})
