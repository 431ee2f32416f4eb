import test from 'ava'
import { NodeAvailability, OperateRequest, ServiceAction, ServiceMode, type Task, TaskState } from '#proto'
import {
  createService,
  deployStack,
  removeService,
  requireService,
  serviceSpec,
  untilAvailable,
  updateNode,
  updateService,
  withImage,
} from './commands.js'
import { simulate } from './run.js'

for (const [pressure, faults] of [
  ['high', 1],
  ['critical', 2],
] as const)
  test.serial(`under ${pressure} disk pressure services are scaled down, stopped and removed, and nothing grows`, (t) =>
    simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
      const scale = (replicas: number): Promise<unknown> =>
        updateService(sim, 'app_web', (spec) => ({ ...spec, mode: ServiceMode.create({ replicated: { replicas } }) }))
      const operate = (action: ServiceAction, ...places: string[]): Promise<unknown> =>
        sim.call(({ control }) =>
          control.operate(OperateRequest.create({ serviceId: requireService(sim, 'app_web').id, action, places })),
        )
      const runs = (count: number): Promise<void> =>
        sim.until(`${count} run`, () => sim.containers('app_web').length === count, 60_000)
      const isRefused = (request: Promise<unknown>): Promise<unknown> => t.throwsAsync(request, { code: 'diskFull' })
      await deployStack(sim, 'app', [serviceSpec('app_web', { replicas: 4 })])
      await untilAvailable(sim, 'app_web')
      const { raftDisk } = sim.host('m1')!
      raftDisk.full = faults
      await sim.clock.sleep(30_000)

      await isRefused(createService(sim, 'new'))
      await isRefused(scale(5))
      await isRefused(updateService(sim, 'app_web', (spec) => withImage(spec, 'app:2')))
      await isRefused(operate(ServiceAction.SERVICE_RESTART, '1'))
      await isRefused(updateNode(sim, sim.host('w1')!, { availability: NodeAvailability.DRAIN }))
      await scale(2)
      await runs(2)
      await operate(ServiceAction.SERVICE_STOP)
      await runs(0)
      await isRefused(operate(ServiceAction.SERVICE_START))
      await removeService(sim, 'app_web')
      await sim.until('it is deleted', () => sim.view().list('service').length === 0, 60_000)

      raftDisk.full = 0
      await createService(sim, 'new')
      await untilAvailable(sim, 'new')
    }),
  )

test.serial('a report that critical disk pressure refuses holds up no removal, and is stored later', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    for (const name of ['web', 'old']) await createService(sim, name)
    const tasks = (): readonly Task[] => sim.view().list('task')
    await sim.until(
      'both run',
      () => tasks().filter((task) => task.status?.state === TaskState.TASK_RUNNING).length === 2,
    )
    const { raftDisk } = sim.host('m1')!
    raftDisk.full = 2
    await sim.clock.sleep(60_000)
    await removeService(sim, 'old')
    await sim.until('its task is deleted', () => tasks().length === 1, 60_000)
    t.false(tasks()[0]!.status!.isStable)
    raftDisk.full = 0
    await sim.until('the other task is stable', () => tasks()[0]!.status!.isStable, 60_000)
  }),
)
