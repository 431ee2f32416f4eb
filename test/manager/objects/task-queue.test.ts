import test from 'ava'
import { Task } from '#proto'
import { BATCH_TASKS, TaskQueue } from '../../../src/manager/objects/index.js'

function queueOf(sizes: Record<string, number>): TaskQueue {
  const queue = new TaskQueue((task) => task.serviceId)
  for (const [serviceId, size] of Object.entries(sizes))
    for (let i = 0; i < size; i++) queue.set(Task.create({ id: `${serviceId}${i}`, serviceId }))
  return queue
}

/** One pass, in which no task succeeds. */
function pass(queue: TaskQueue, endsRetry = true): string[] {
  const tried: string[] = []
  for (const batch of queue.batches()) {
    tried.push(`${batch.tasks[0]!.serviceId} ${batch.tasks.length}`)
    if (endsRetry) batch.endRetry()
  }
  return tried
}

function passes(queue: TaskQueue, endsRetry = true): string[][] {
  const all: string[][] = []
  while (queue.isDue) all.push(pass(queue, endsRetry))
  return all
}

test('small groups go first, and large ones alternate', (t) => {
  const queue = queueOf({ a: 2 * BATCH_TASKS + 1, b: BATCH_TASKS + 1, small: 3 })
  t.deepEqual(passes(queue), [
    ['small 3', `a ${BATCH_TASKS}`],
    [`b ${BATCH_TASKS}`],
    [`a ${BATCH_TASKS}`],
    ['b 1'],
    ['a 1'],
  ])
})

test('a retry tries one batch of a group that still fails, and all of a group whose tasks fail one by one', (t) => {
  const queue = queueOf({ a: 2 * BATCH_TASKS + 1 })
  passes(queue)
  queue.retry()
  t.deepEqual(passes(queue), [[`a ${BATCH_TASKS}`]])
  queue.retry()
  t.deepEqual(passes(queue, false), [[`a ${BATCH_TASKS}`], [`a ${BATCH_TASKS}`], ['a 1']])
})

test('a retry that is requested during another one reaches the tasks that this one has passed', (t) => {
  const queue = queueOf({ a: BATCH_TASKS + 1 })
  passes(queue)
  queue.retry()
  pass(queue, false)
  queue.retry()
  t.deepEqual(passes(queue, false), [['a 1'], [`a ${BATCH_TASKS}`], ['a 1']])
})

test('deleted tasks are not tried', (t) => {
  const queue = queueOf({ a: 1, b: 2 })
  passes(queue)
  queue.retry()
  for (const id of ['a0', 'b0']) queue.delete(Task.create({ id, serviceId: id[0]! }))
  t.deepEqual(passes(queue), [['b 1']])
})
