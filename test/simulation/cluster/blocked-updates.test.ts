import test from 'ava'
import { NodeAvailability, UpdateConfig, UpdateOrder } from '#proto'
import { conditionOf, createService, untilAvailable, updateNode, updateService, withImage } from './commands.js'
import { simulate } from './run.js'

test.serial('a blocked update says that the old task keeps running only while it does', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const update = UpdateConfig.create({ parallelism: 1, order: UpdateOrder.START_FIRST })
    await createService(sim, 'web', { spec: { update } })
    await untilAvailable(sim, 'web')
    const blockedBy = async (availability: NodeAvailability, image: string) => {
      await updateNode(sim, sim.hosts[0]!, { availability })
      await sim.clock.sleep(30_000)
      await updateService(sim, 'web', (spec) => withImage(spec, image))
      await sim.clock.sleep(30_000)
      return `${sim.containers('web').length} running: ${conditionOf(sim, 'web').message}`
    }
    t.regex(await blockedBy(NodeAvailability.PAUSE, 'app:2'), /^1 running: .*the old task keeps running/)
    t.regex(await blockedBy(NodeAvailability.DRAIN, 'app:3'), /^0 running: .*\); make room, change the service/)
  }),
)
