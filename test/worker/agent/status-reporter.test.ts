import test from 'ava'
import { type AgentMessage, TaskState, TaskStatus } from '#proto'
import { StatusReporter } from '../../../src/worker/agent/status-reporter.js'
import { STATUS_BATCH_DELAY_MS } from '../../../src/worker/options.js'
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
