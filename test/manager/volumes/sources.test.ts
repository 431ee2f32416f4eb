// The label shoal.source and groups that are created before their services, on the simulated cluster.
import test from 'ava'
import { Placement, PrepareGroupsRequest, type ServiceSpec } from '#proto'
import { locateSource } from '../../../src/manager/volumes/locate-source.js'
import {
  create,
  type ServiceOptions,
  serviceSpec,
  untilAvailable,
  updateService,
} from '../../simulation/cluster/commands.js'
import { runScript, ScriptedCluster } from '../../simulation/cluster/scripted-cluster.js'

const V1 = '1'.repeat(16)
const V2 = '2'.repeat(16)

const spec = (name: string, version: string, options: ServiceOptions = {}): ServiceSpec =>
  serviceSpec(name, {
    volumes: ['shop_conf'],
    volumeLabels: { 'shoal.group': 'data', 'shoal.source': version },
    ...options,
  })

const where = (constraint: string): ServiceOptions => ({
  task: { placement: Placement.create({ constraints: [constraint] }) },
})

test.serial(
  'outside a stack, an update with another version changes it, and all tasks of the volume are replaced',
  (t) =>
    runScript({ hosts: ['m1', 'w1'] }, async (sim) => {
      const names = ['shop_a', 'shop_b']
      const settle = async (): Promise<void> => {
        await new ScriptedCluster(sim).settle()
        for (const name of names) await untilAvailable(sim, name)
      }
      for (const name of names) await create(sim, { service: spec(name, V1) })
      await settle()
      const steps = [
        ['shop_b', V2, names],
        ['shop_a', V2, ['shop_a']],
        ['shop_b', V1, names],
      ] as const
      for (const [name, version, expected] of steps) {
        const before = names.map((service) => sim.containers(service)[0])
        await updateService(sim, name, () => spec(name, version))
        await settle()
        t.is(locateSource(sim.view(), 'shop_conf').volume?.source?.version, version)
        t.deepEqual(
          names.filter((service, i) => sim.containers(service)[0] !== before[i]),
          [...expected],
        )
      }
    }),
)

test.serial('a prepared group gets the node that suits all its services, and keeps it', (t) =>
  runScript({ hosts: ['m1', 'w1', 'w2'] }, async (sim) => {
    const prepare = (...constraints: string[]) => {
      const services = constraints.map((constraint, i) => spec(`shop_s${i}`, V1, where(constraint)))
      return sim.call(({ features }) => features.volumes.prepareGroups(PrepareGroupsRequest.create({ services })))
    }
    await t.throwsAsync(prepare('node.hostname==w1', 'node.hostname==w2'), { code: 'noHome' })
    t.deepEqual(locateSource(sim.view(), 'shop_conf'), { volume: null, node: null })
    await prepare('node.role==worker', 'node.hostname!=w1')
    await prepare('node.role==manager')
    await new ScriptedCluster(sim).settle()
    t.is(locateSource(sim.view(), 'shop_conf').node?.description?.hostname, 'w2')
  }),
)
