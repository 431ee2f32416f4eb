import test from 'ava'
import { AgentMessage, TaskState, TaskStatus } from '#proto'
import { StatusReporter } from '../../../src/worker/agent/status-reporter.js'
import { STATUS_BATCH_DELAY_MS, STATUS_BYTES_MAX } from '../../../src/worker/options.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

const running = TaskStatus.create({ state: TaskState.TASK_RUNNING })

test('a status is sent at once, but with those of other tasks while they start', async (t) => {
  const clock = new FakeClock()
  let isMoreComing = false
  const reporter = new StatusReporter(clock, () => isMoreComing)
  const sent: string[][] = []
  reporter.attach((m: AgentMessage) => sent.push(m.statuses!.updates.map((u) => u.taskId)))
  reporter.enqueue('a', running)
  t.deepEqual(sent, [['a']])
  reporter.acknowledge(1)

  isMoreComing = true
  reporter.enqueue('b', running)
  reporter.enqueue('c', running)
  t.is(sent.length, 1)
  isMoreComing = false
  reporter.enqueue('d', running)
  t.deepEqual(sent[1], ['b', 'c', 'd'])

  isMoreComing = true
  reporter.enqueue('e', running)
  reporter.acknowledge(2)
  await clock.advance(STATUS_BATCH_DELAY_MS - 1)
  t.is(sent.length, 2)
  await clock.advance(1)
  t.deepEqual(sent[2], ['e'], 'it does not wait for ever')
})

test('statuses above 8 MiB go in small batches, and a single huge error is truncated', (t) => {
  const reporter = new StatusReporter(new FakeClock())
  const ids = Array.from({ length: 500 }, (_, i) => `t${i}`)
  for (const id of ids) reporter.enqueue(id, { ...running, err: 'x'.repeat(id === 't7' ? 9_000_000 : 20_000) })
  const sent: AgentMessage[] = []
  reporter.attach((m) => sent.push(m))
  while (reporter.pending > 0) reporter.acknowledge(sent.length)
  t.true(sent.every((m) => AgentMessage.encode(m).length < 1.1 * STATUS_BYTES_MAX))
  const updates = sent.flatMap((m) => m.statuses!.updates)
  t.deepEqual(
    updates.map((u) => u.taskId),
    ids,
  )
  t.true(updates[7]!.status!.err.endsWith('x... (truncated)'))
})
