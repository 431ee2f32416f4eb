// Commands that overlap on one service.
import test from 'ava'
import { OperateRequest, ServiceAction, Task, TaskEndReason, TaskState, TaskStatus, UpdateOrder } from '#proto'
import { storedEndReason } from '../../../src/manager/objects/index.js'
import { createService, serviceSpec, untilAvailable, updateService } from './commands.js'
import { simulate } from './run.js'

test.serial('a stopped task that is scaled away does not keep a later replica from running', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    await createService(sim, 'web', { replicas: 2 })
    await untilAvailable(sim, 'web')
    const stop = { serviceId: sim.service('web')!.id, action: ServiceAction.SERVICE_STOP, places: ['2'] }
    await sim.call(({ control }) => control.operate(OperateRequest.create(stop)))
    for (const replicas of [1, 2]) {
      await updateService(sim, 'web', (spec) => ({ ...spec, mode: serviceSpec('web', { replicas }).mode }))
      await sim.clock.sleep(10_000)
    }
    t.is(sim.containers('web').length, 2)
  }),
)

test('a failed start counts unless the task was already being replaced', (t) => {
  const status = TaskStatus.create({ state: TaskState.TASK_FAILED, endReason: TaskEndReason.END_REJECTED })
  const replace = UpdateOrder.STOP_FIRST
  t.is(storedEndReason(Task.create(), status), TaskEndReason.END_REJECTED)
  t.is(storedEndReason(Task.create({ replace }), status), TaskEndReason.END_STOPPED)
  t.is(storedEndReason(Task.create({ replace, status }), status), TaskEndReason.END_REJECTED)
})
