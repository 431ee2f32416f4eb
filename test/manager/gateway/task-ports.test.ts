import test from 'ava'
import { ObjectKind, TaskState } from '#proto'
import { seededRng } from '../../../src/common/index.js'
import { timestamp } from '../../../src/manager/objects/index.js'
import { newTask, objectIdFrom } from '../../../src/manager/orchestrator/index.js'
import { named, spec } from '../control/lab.js'
import { DomainLab } from './lab.js'

test("tasks that an update has yet to replace keep their port; a label's change alone applies at once", async (t) => {
  const lab = await DomainLab.create(t)
  await lab.enable()
  const specOf = (release: number, port: number) =>
    spec({ annotations: named('web', { 'shoal.domain': `a.test:${port}` }) }, { env: [`RELEASE=${release}`] })
  const { id } = await lab.control.service(specOf(1, 81))
  const rng = seededRng(1)
  const startTask = async (): Promise<string> => {
    const service = lab.store.view().get('service', id)!
    const desiredState = TaskState.TASK_RUNNING
    const task = newTask({
      id: objectIdFrom(rng),
      service,
      cluster: null,
      slot: 1,
      nodeId: '',
      desiredState,
      now: timestamp(0),
    })
    await lab.store.update((tx) => tx.create('task', task))
    return task.id
  }
  const update = async (release: number, port: number): Promise<Record<string, number>> => {
    await lab.control.update(ObjectKind.KIND_SERVICE, id, { service: specOf(release, port) })
    return (await lab.until('a.test', (d) => d.routes.find((r) => r.port === port))).taskPorts
  }
  const first = await startTask()
  t.deepEqual(await update(1, 3000), {})
  t.deepEqual(await update(2, 80), { [first]: 3000 })
  const second = await startTask()
  t.deepEqual(await update(3, 8080), { [first]: 3000, [second]: 80 })
  t.deepEqual(await update(1, 3000), { [second]: 80 })
})
