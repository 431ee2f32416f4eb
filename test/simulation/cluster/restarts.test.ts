import test from 'ava'
import { isLostNode, isWanted } from '../../../src/manager/objects/index.js'
import { createService } from './commands.js'
import { runStep, simulate } from './run.js'
import { restarts } from './workloads/restarts.js'

test.serial('a restart of 90 s replaces no task, on a worker or on the leader', (t) =>
  simulate({ workloads: [restarts] }, async (sim) => {
    await createService(sim, 'web', { replicas: 5 })
    await sim.until('each node runs a task', () => sim.hosts.every((host) => host.running().length === 1))
    const taskIds = () =>
      sim
        .view()
        .list('task')
        .filter(isWanted)
        .map((task) => task.id)
        .sort()
    const before = taskIds()
    await Promise.all([sim.host('w1')!, sim.leader()!].map((host) => host.restartDaemon(90_000)))
    await sim.clock.sleep(20_000)
    t.deepEqual(taskIds(), before)
    t.is(sim.containers('web').length, 5)
  }),
)

test.serial('the extra time ends after two minutes, and does not apply to a later power failure', (t) =>
  simulate({ workloads: [restarts], hosts: ['m1', 'w1', 'w2'] }, async (sim) => {
    const [w1, w2] = [sim.host('w1')!, sim.host('w2')!]
    const areDown = () => [w1, w2].map((host) => isLostNode(sim.view().get('node', host.nodeId)))
    const startMs = sim.clock.now()
    await w2.restartDaemon()
    t.true(sim.clock.now() - startMs < 3000, 'the daemon stops as soon as the restart is stored')
    await sim.clock.sleep(5000)
    void w1.restartDaemon(200_000)
    void w2.powerOff(200_000)
    await sim.clock.sleep(15_000)
    t.deepEqual(areDown(), [false, true])
    await sim.clock.sleep(120_000)
    t.deepEqual(areDown(), [true, true])
  }),
)

test.serial('a restart counts although a stalled disk delays its commit', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const w1 = sim.host('w1')!
    await sim.clock.sleep(5000)
    void w1.restartDaemon(90_000)
    await runStep(sim, { name: 'stalled disk', victim: 'leader', durationS: 30 })
    await sim.clock.sleep(10_000)
    const node = sim.view().get('node', w1.nodeId)
    t.true(node?.status?.unresponsive)
    t.false(isLostNode(node))
  }),
)
