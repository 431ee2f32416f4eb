// What a leader measures or orders has to outlast an election and a restart.
import test from 'ava'
import { NodeRole, Placement, RestartPolicy } from '#proto'
import { isLostNode } from '../../../src/manager/objects/index.js'
import { createService, removeService, SECOND, updateNode } from './commands.js'
import { runStep, simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { alerts } from './workloads/alerts.js'
import { timeline } from './workloads/timeline.js'

const MANAGERS = ['m1', 'm2', 'm3']
const RECEIVER = { ...alerts, checks: [] }
const UNSCHEDULABLE = { task: { placement: Placement.create({ constraints: ['node.labels.none==1'] }) } }

const electEvery = (sim: Simulation, ms: number) => sim.clock.every(ms, () => void runStep(sim, { name: 'election' }))
const received = (sim: Simulation): string[] => sim.receiver.notifications.map((n) => `${n.status} ${n.kind}`)

test.serial('elections delay neither an alert nor its end', (t) =>
  simulate({ hosts: MANAGERS, workloads: [RECEIVER] }, async (sim) => {
    electEvery(sim, 9000)
    await createService(sim, 'web', UNSCHEDULABLE)
    await sim.clock.sleep(40_000)
    t.deepEqual(received(sim), ['firing tasks_missing'])
    await removeService(sim, 'web')
    await sim.clock.sleep(20_000)
    t.deepEqual(received(sim), ['firing tasks_missing', 'resolved tasks_missing'])
  }),
)

test.serial('a message that one leader has failed to send arrives, although no later one leads for long', (t) =>
  simulate({ hosts: MANAGERS, workloads: [RECEIVER] }, async (sim) => {
    await createService(sim, 'web', UNSCHEDULABLE)
    await sim.takeDown('receiver', 40_000)
    await runStep(sim, { name: 'election' })
    electEvery(sim, 9000)
    await sim.clock.sleep(45_000)
    // It waits until one manager leads a second time. If that takes long, the failed delivery has an alert too.
    const [first, ...others] = received(sim)
    t.is(first, 'firing tasks_missing')
    t.deepEqual(others, others.length > 0 ? ['firing alert_delivery_failed', 'resolved alert_delivery_failed'] : [])
  }),
)

test.serial('a manager that restarts too often to send an alert sends no heartbeat, unless all is well', (t) =>
  simulate({ hosts: ['m1'], workloads: [RECEIVER] }, async (sim) => {
    const heartbeatsDuringRestarts = async (): Promise<number> => {
      const before = sim.receiver.heartbeatsMs.length
      for (const _ of [1, 2, 3, 4]) {
        await sim.host('m1')!.killDaemon(2000)
        await sim.clock.sleep(10_000)
      }
      return sim.receiver.heartbeatsMs.length - before
    }
    await sim.clock.sleep(5000)
    t.is(await heartbeatsDuringRestarts(), 4)
    await createService(sim, 'web', UNSCHEDULABLE)
    t.is(await heartbeatsDuringRestarts(), 0)
    t.deepEqual(received(sim), [])
    await sim.clock.sleep(20_000)
    t.deepEqual(received(sim), ['firing tasks_missing'])
    t.is(await heartbeatsDuringRestarts(), 4)
  }),
)

test.serial('a manager that restarts too often to find a node down sends no heartbeat', (t) =>
  simulate({ hosts: ['m1', 'w1'], workloads: [RECEIVER] }, async (sim) => {
    const heartbeatsDuringRestarts = async (): Promise<number> => {
      const before = sim.receiver.heartbeatsMs.length
      for (let i = 0; i < 10; i++) {
        await sim.host('m1')!.killDaemon(1000)
        await sim.clock.sleep(6000)
      }
      return sim.receiver.heartbeatsMs.length - before
    }
    await sim.clock.sleep(5000)
    t.is(await heartbeatsDuringRestarts(), 10)
    const off = sim.host('w1')!.powerOff(150_000)
    t.is(await heartbeatsDuringRestarts(), 0)
    t.false(isLostNode(sim.view().get('node', sim.host('w1')!.nodeId)))
    await sim.clock.sleep(60_000)
    t.deepEqual(received(sim), ['firing node_down'])
    t.is(await heartbeatsDuringRestarts(), 10)
    await off
  }),
)

test.serial('the times without a task add up across elections', (t) =>
  simulate({ hosts: MANAGERS, workloads: [RECEIVER] }, async (sim) => {
    electEvery(sim, 19_000)
    sim.images.set('app:1', { runMs: 3000, exitCode: 1 })
    await createService(sim, 'web', { task: { restart: RestartPolicy.create({ delay: 25 * SECOND }) } })
    await sim.clock.sleep(50_000)
    t.deepEqual(received(sim), ['firing tasks_missing'])
  }),
)

test.serial('elections do not prolong the extra time of a daemon that does not return from its restart', (t) =>
  simulate({ hosts: [...MANAGERS, 'w1'] }, async (sim) => {
    const w1 = sim.host('w1')!
    void w1.restartDaemon(600_000)
    electEvery(sim, 50_000)
    await sim.clock.sleep(120_000)
    t.false(isLostNode(sim.view().get('node', w1.nodeId)))
    await sim.clock.sleep(20_000)
    t.true(isLostNode(sim.view().get('node', w1.nodeId)))
  }),
)

test.serial('the end of a problem is its last entry, although a restart has set the cluster time back', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    // No commit stores the cluster time while the disk is stalled.
    void runStep(sim, { name: 'stalled disk', victim: 'leader', durationS: 110 })
    await sim.clock.sleep(40_000)
    void createService(sim, 'web').catch(() => {})
    await sim.clock.sleep(69_000)
    for (const _ of [1, 2]) {
      await sim.host('m1')!.killDaemon(2000)
      await sim.clock.sleep(25_000)
    }
    const { entries } = await sim.call(({ features }) => features.timeline.list({ kinds: ['problem'], limit: 100 }))
    const recorded = entries
      .flatMap(({ problem }) => (problem?.kind === 'commits_failing' ? problem : []))
      .sort((a, b) => a.recordedClusterMs - b.recordedClusterMs)
    t.deepEqual(
      recorded.map((problem) => problem.isResolved),
      [false, true],
    )
  }),
)

test.serial('the timeline need not have what only a manager knew that was demoted while it was cut off', (t) =>
  simulate({ hosts: MANAGERS, workloads: [RECEIVER, timeline] }, async (sim) => {
    const m3 = sim.host('m3')!
    const reconnect = sim.network.cut((from, to) => from === 'm3' && MANAGERS.includes(to))
    await sim.clock.sleep(45_000)
    await sim.retry(() => updateNode(sim, m3, { desiredRole: NodeRole.WORKER }))
    await sim.until('it is removed', () => sim.raft.removed.length > 0)
    reconnect()
    await sim.clock.sleep(30_000)
    t.true(received(sim).includes('resolved quorum_lost'))
  }),
)

test.serial('a leader that is elected again before it has stopped its components takes commands', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    sim.raft.elect(sim.raft.leader)
    await sim.clock.sleep(1000)
    await t.notThrowsAsync(createService(sim, 'web'))
  }),
)

test.serial('a demoted manager that has lost the leadership stays until the next leader has its timeline', (t) =>
  simulate({ hosts: ['m1', 'w1', 'w2'] }, async (sim) => {
    const [m1, w1, w2] = [sim.host('m1')!, sim.host('w1')!, sim.host('w2')!]
    await w1.powerOff(40_000)
    await sim.clock.sleep(200_000)
    await updateNode(sim, w2, { desiredRole: NodeRole.MANAGER })
    await sim.until('it is a manager', () => w2.daemon!.manager)
    await updateNode(sim, m1, { desiredRole: NodeRole.WORKER })
    await sim.raft.leader!.transferLeadership()
    await sim.clock.sleep(40_000)
    const { entries } = await sim.call(({ features }) => features.timeline.list({ kinds: ['problem'], limit: 100 }))
    t.is(entries.filter((e) => e.problem!.kind === 'node_down').length, 2)
    t.is(sim.raft.members.length, 1)
  }),
)
