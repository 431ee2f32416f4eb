// test/integration/restore-points.test.ts has the same test for a real daemon.
import test from 'ava'
import type { NodeDescription } from '#proto'
import { REPORTS_AFTER_REBOOT, rebootStackFile, reportsAfterReboot } from '../../support/restart-contract.js'
import { Checkout } from './operator/checkout.js'
import { simulate } from './run.js'

const IMAGE = 'registry.example.com/app:1'

test.serial('after a reboot, the simulated daemon reports a volume and its points as a real one does', (t) =>
  simulate({ hosts: ['m1'], readsPointsLate: true }, async (sim) => {
    const host = sim.host('m1')!
    const checkout = new Checkout(sim, 'reboot')
    sim.registry.publish(IMAGE)
    for (const release of [1, 2]) {
      checkout.write({ 'stack.yaml': rebootStackFile(IMAGE, release) })
      await checkout.succeed('stack deploy -c stack.yaml reboot')
    }
    const before = sim.view().get('node', host.nodeId)!.description!
    const after: NodeDescription[] = []
    sim.onCommit(({ events }) => {
      for (const { kind, object } of events) if (kind === 'node') after.push(object.description!)
    })
    await host.powerOff(5000)
    await sim.clock.sleep(30_000)
    t.deepEqual(reportsAfterReboot(before, after), REPORTS_AFTER_REBOOT)
  }),
)
