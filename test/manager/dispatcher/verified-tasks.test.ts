// Which tasks get connections while an update is verified (docs/internals/verification.md).
import test from 'ava'
import { Meta, Task, TaskState, TaskStatus, TaskVerification, Timestamp, VerificationState } from '#proto'
import { TaskAvailability } from '../../../src/manager/dispatcher/task-availability.js'

const { VERIFICATION_PENDING, VERIFICATION_TRIAL, VERIFICATION_PASSED, VERIFICATION_FAILED } = VerificationState

const running = (id: string, slot: number, state?: VerificationState): Task =>
  Task.create({
    id,
    slot,
    serviceId: 'app',
    nodeId: 'a',
    meta: Meta.create({ createdAt: Timestamp.create({ seconds: state === undefined ? 1 : 2 }) }),
    desiredState: TaskState.TASK_RUNNING,
    status: TaskStatus.create({ state: TaskState.TASK_RUNNING }),
    verification: state === undefined ? null : TaskVerification.create({ state }),
  })

test('a new task gets connections on trial or once it has passed, and the old ones have them again after it', (t) => {
  const availability = new TaskAvailability(() => false)
  // Only the tasks that an update returns are sent to the nodes again.
  const sent = new Map<string, string>()
  const update = (id: string, task: Task | null): string => {
    const others = availability.updateTask(id, task).map((other) => other.id)
    for (const changed of [id, ...others]) sent.set(changed, availability.availabilityOf(changed))
    return [...sent].flatMap(([other, value]) => (value === 'ready' ? other : [])).join()
  }
  update('old1', running('old1', 1))
  update('old2', running('old2', 2))
  t.is(update('new', running('new', 1, VERIFICATION_PENDING)), 'old1,old2')
  t.is(update('new', running('new', 1, VERIFICATION_TRIAL)), 'new')
  t.is(update('new', running('new', 1, VERIFICATION_FAILED)), 'old1,old2')
  t.is(update('new', running('new', 1, VERIFICATION_TRIAL)), 'new')
  t.is(update('new', running('new', 1, VERIFICATION_PASSED)), 'old2,new')
  t.is(update('new', null), 'old1,old2')
})

test('other tasks reach an unverified task only while its service has no other', (t) => {
  const availability = new TaskAvailability(() => false)
  availability.updateTask('new', running('new', 1, VERIFICATION_PENDING))
  t.is(availability.availabilityOf('new'), 'internal')
  availability.updateTask('old', running('old', 2))
  t.is(availability.availabilityOf('new'), 'notReady')
})
