import test from 'ava'
import { NodeAvailability } from '#proto'
import { updateNode } from './commands.js'
import { simulate } from './run.js'

test.serial('a command that is killed while it reads an object does not update it', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const host = sim.hosts[0]!
    const drain = updateNode(sim, host, { availability: NodeAvailability.DRAIN })
    sim.commandsKilled.emit()
    await t.throwsAsync(drain, { code: 'connectionLost' })
    await sim.clock.sleep(5000)
    t.is(sim.view().get('node', host.nodeId)!.spec!.availability, NodeAvailability.ACTIVE)
  }),
)
