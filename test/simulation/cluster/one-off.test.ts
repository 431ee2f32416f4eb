import test from 'ava'
import { MoveVolumeRequest } from '#proto'
import { isRunning, oneOffTasks } from '../../../src/manager/objects/index.js'
import { createService, untilAvailable } from './commands.js'
import { runStep, simulate } from './run.js'
import { createOneOff, oneOff } from './workloads/one-off.js'

test.serial('an abandoned one-off task is removed by the next leader', (t) =>
  simulate({ workloads: [oneOff] }, async (sim) => {
    await runStep(sim, { name: 'run one-off task' })
    await sim.until('it is removed', () => oneOffTasks(sim.view()).length === 0)
    await runStep(sim, { name: 'abandon one-off task' })
    await sim.leader()!.restartDaemon(20_000)
    t.is(oneOffTasks(sim.view()).length, 1)
    await sim.clock.sleep(90_000)
    t.deepEqual(oneOffTasks(sim.view()), [])
  }),
)

test.serial("one-off tasks run at their volume's home, and its move stops them", (t) =>
  simulate({ workloads: [oneOff], hosts: ['m1', 'w1'] }, async (sim) => {
    await createService(sim, 'db', { volumes: ['rows'], volumeLabels: { 'shoal.home': 'one' } })
    await untilAvailable(sim, 'db')
    const home = (): string => sim.view().byName('volume', 'rows')!.home
    for (const id of [await createOneOff(sim, 'db'), await createOneOff(sim, 'db')])
      await sim.call(({ features }) => features.oneOff.start(id))
    await sim.clock.sleep(120_000)
    t.deepEqual(
      oneOffTasks(sim.view())
        .filter(isRunning)
        .map((task) => task.nodeId),
      [home(), home()],
    )
    const { nodeId } = sim.hosts.find((host) => host.nodeId !== home())!
    await sim.call(({ features }) => features.volumes.move(MoveVolumeRequest.create({ name: 'rows', nodeId })))
    await sim.until('the volume has moved', () => home() === nodeId)
    t.false(oneOffTasks(sim.view()).some(isRunning))
  }),
)
