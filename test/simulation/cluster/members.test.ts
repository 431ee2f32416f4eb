import test from 'ava'
import { MoveVolumeRequest, NodeAvailability } from '#proto'
import { isWanted } from '../../../src/manager/objects/index.js'
import { conditionOf, createService, untilAvailable, updateNode, updateService, withImage } from './commands.js'
import { simulate } from './run.js'
import { MEMBERS, members } from './workloads/members.js'

test.serial('a move waits while another member is not ready, which keeps running', (t) =>
  simulate({ workloads: [members] }, async (sim) => {
    const other = sim.containers(MEMBERS).find(({ task }) => task.slot === 2)!
    const volume = () => sim.view().byName('volume', 'member-1')!
    other.setReady(false)
    await sim.until('it is not ready', () => conditionOf(sim, MEMBERS).reason === 'not_ready')
    const { targetId } = await sim.call(({ features }) =>
      features.volumes.move(MoveVolumeRequest.create({ name: 'member-1' })),
    )
    await sim.clock.sleep(330_000)
    t.deepEqual(
      sim
        .problems()
        .map(({ kind }) => kind)
        .sort(),
      ['stop_blocked', 'task_not_ready'],
    )
    other.setReady(true)
    await sim.until('the move has ended', () => volume().move === null)
    t.deepEqual([volume().home, other.isRunning], [targetId, true])
  }),
)

test.serial(
  'an update begins with the broken member, whose replacement has to be ready for a whole monitor period',
  (t) =>
    simulate({ workloads: [members] }, async (sim) => {
      const updated = () => sim.containers(MEMBERS).filter(({ image }) => image === 'app:2')
      sim
        .containers(MEMBERS)
        .find(({ task }) => task.slot === 3)!
        .setReady(false)
      await sim.until('it is not ready', () => conditionOf(sim, MEMBERS).reason === 'not_ready')
      await updateService(sim, MEMBERS, (spec) => withImage(spec, 'app:2'))
      await sim.until('a new task runs', () => conditionOf(sim, MEMBERS).running === 1)
      updated()[0]!.setReady(false)
      await sim.clock.sleep(60_000)
      updated()[0]!.setReady(true)
      await sim.clock.sleep(4000)
      t.deepEqual([updated().map(({ task }) => task.slot), conditionOf(sim, MEMBERS).serving], [[3], 3])
      await untilAvailable(sim, MEMBERS)
      t.is(updated().length, 3)
    }),
)

test.serial('a rebalance keeps the minimum if a member and the replacement of another stop being ready', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const labels = { 'shoal.min-available': '2', 'shoal.health': 'readiness' }
    await createService(sim, 'queue', { replicas: 3, labels })
    await untilAvailable(sim, 'queue')
    const before = sim.containers('queue')
    const w1 = await sim.join('w1')
    await sim.clock.sleep(30_000)
    await sim.call(({ features }) => features.rebalance.start({ services: [], isDryRun: false, maxMoves: 1 }))
    await sim.until('the replacement is ready', () => w1.running()[0]?.isHealthy, 60_000)
    const replacement = w1.running()[0]!
    const moved = before.find(({ task }) => task.slot === replacement.task.slot)!
    const unready = [replacement, before.find((container) => container !== moved)!]
    for (const container of unready) container.setReady(false)
    await sim.clock.sleep(60_000)
    t.deepEqual([moved.isRunning, replacement.isRunning, conditionOf(sim, 'queue').serving], [true, false, 2])
    t.regex(sim.view().get('task', moved.task.id)!.move!.error, /not ready/)
  }),
)

test.serial(
  'a drain goes on waiting when a rebooted node is back, but has not reported that its member has ended',
  (t) =>
    simulate({ hosts: ['m1', 'w1', 'w2'] }, async (sim) => {
      await createService(sim, 'queue', { replicas: 3, labels: { 'shoal.min-available': '2' } })
      await untilAvailable(sim, 'queue')
      const [rebooted, drained] = sim.containers('queue').filter(({ host }) => host.name !== 'm1')
      const off = rebooted!.host.powerOff(6000)
      await sim.until('it misses heartbeats', () => sim.view().get('node', rebooted!.host.nodeId)!.status!.unresponsive)
      await updateNode(sim, drained!.host, { availability: NodeAvailability.DRAIN })
      let othersAtStop: number | undefined
      sim.onCommit(() => {
        const task = sim.view().get('task', drained!.task.id)
        if (task && !isWanted(task))
          othersAtStop ??= sim.containers('queue').filter((container) => container !== drained).length
      })
      await off
      await sim.until('the drain has ended', () => !drained!.isRunning)
      t.is(othersAtStop, 2)
    }),
)
