import test from 'ava'
import {
  DNSConfig,
  EndpointSpec,
  Placement,
  ResourceRequirements,
  Resources,
  RestartPolicy,
  type ServiceSpec,
  type TaskSpec,
} from '#proto'
import { MS, startCluster } from '../support/cluster.js'

type Change = (spec: ServiceSpec) => ServiceSpec

const task =
  (fields: Partial<TaskSpec>): Change =>
  (s) => ({ ...s, task: { ...s.task!, ...fields } })
const container =
  (fields: Partial<NonNullable<TaskSpec['container']>>): Change =>
  (s) =>
    task({ container: { ...s.task!.container!, ...fields } })(s)
const limits = (memoryBytes: number): Change =>
  task({
    resources: ResourceRequirements.create({
      limits: Resources.create({ memoryBytes }),
      reservations: Resources.create(),
    }),
  })

/** Whether the change replaces the service's task, and whether changing it back does. */
async function replaces(change: Change): Promise<boolean[]> {
  const c = await startCluster(1)
  const web = await c.createService('web', { task: { restart: null, resources: null, placement: null } })
  await c.clock.advance(1_000)
  const original = c.service(web).spec!
  const results: boolean[] = []
  for (const step of [change, () => original]) {
    const before = c.running(web)[0]!.id
    await c.updateService(web, step)
    await c.clock.advance(30_000)
    results.push(c.running(web)[0]!.id !== before)
  }
  await c.stop()
  return results
}

const CASES: Record<string, readonly [same: Change, different: Change]> = {
  resources: [limits(0), limits(2 ** 26)],
  'the restart policy': [
    task({ restart: RestartPolicy.create({ delay: 5000 * MS, window: 0 }) }),
    task({ restart: RestartPolicy.create({ delay: 0 }) }),
  ],
  'the stop grace period': [container({ stopGracePeriod: 10_000 * MS }), container({ stopGracePeriod: 0 })],
  DNS: [
    container({ dnsConfig: DNSConfig.create() }),
    container({ dnsConfig: DNSConfig.create({ search: ['a.test'] }) }),
  ],
}

for (const [name, [same, different]] of Object.entries(CASES))
  test(`an update that spells out the default of ${name} replaces no task; another value does`, async (t) => {
    t.deepEqual(await replaces(same), [false, false])
    t.deepEqual(await replaces(different), [true, true])
  })

test('an empty placement or endpoint is the same as none', async (t) => {
  t.deepEqual(await replaces(task({ placement: Placement.create() })), [false, false])
  for (const endpoint of [null, EndpointSpec.create()])
    t.deepEqual(await replaces((s) => ({ ...s, endpoint })), [false, false])
})
