// What has to happen before a demoted manager goes.
import test from 'ava'
import { NodeRole, NodeState } from '#proto'
import { updateNode } from './commands.js'
import { simulate } from './run.js'
import type { Simulation } from './simulation.js'

const isReady = (sim: Simulation, name: string): boolean =>
  sim.view().get('node', sim.host(name)!.nodeId)?.status?.state === NodeState.NODE_READY

/** Replaces the only manager, m1, by w2. */
async function replaceManager(sim: Simulation): Promise<void> {
  const [m1, w2] = [sim.host('m1')!, sim.host('w2')!]
  await updateNode(sim, w2, { desiredRole: NodeRole.MANAGER })
  await sim.until('w2 is a manager', () => !!w2.daemon?.manager)
  sim.raft.leader!.refresh()
  await sim.retry(() => updateNode(sim, m1, { desiredRole: NodeRole.WORKER }))
  await sim.until('m1 is a worker', () => m1.raftId === 0)
}

test.serial('a worker that is away for a moment while its only manager is replaced finds the new one', (t) =>
  simulate({ hosts: ['m1', 'w1', 'w2'] }, async (sim) => {
    await Promise.all([sim.host('w1')!.killDaemon(5000), replaceManager(sim)])
    await sim.clock.sleep(60_000)
    t.deepEqual([isReady(sim, 'm1'), isReady(sim, 'w1')], [true, true])
  }),
)

test.serial('the timeline outlasts a demotion that follows the promotion at once', (t) =>
  simulate({ hosts: ['m1', 'w1', 'w2'] }, async (sim) => {
    await sim.host('w1')!.powerOff(40_000)
    await sim.clock.sleep(200_000)
    await replaceManager(sim)
    await sim.clock.sleep(10_000)
    const { entries } = await sim.call(({ features }) => features.timeline.list({ kinds: ['problem'], limit: 100 }))
    t.is(entries.filter((e) => e.problem!.kind === 'node_down' && e.subjectName === 'w1').length, 2)
  }),
)

test.serial('a demotion waits for 30 s at most, although a node has announced a longer restart', (t) =>
  simulate({ hosts: ['m1', 'm2', 'm3', 'w1'] }, async (sim) => {
    const manager = sim.hosts.find((host) => host.raftId !== 0 && host !== sim.leader())!
    const restart = sim.host('w1')!.restartDaemon(100_000)
    await sim.clock.sleep(1000)
    await updateNode(sim, manager, { desiredRole: NodeRole.WORKER })
    await sim.clock.sleep(25_000)
    t.not(manager.raftId, 0)
    await sim.clock.sleep(10_000)
    t.is(manager.raftId, 0)
    await restart
  }),
)
