import test from 'ava'
import { Task, TaskState, TaskStatus } from '#proto'
import { TaskHistory } from '../../../src/manager/problems/task-history.js'

/** The crash loop of a slot whose earlier tasks have ended in these ways, and whose current one is starting. */
function crashLoopAfter(...ends: ('crash' | 'reboot')[]): string {
  const task = (desiredState: TaskState, status: Partial<TaskStatus>): Task =>
    Task.create({ nodeId: 'n1', desiredState, status: TaskStatus.create(status) })
  const slot = [
    ...ends.map((end) =>
      task(TaskState.TASK_SHUTDOWN, { state: TaskState.TASK_FAILED, err: end, isInterrupted: end === 'reboot' }),
    ),
    task(TaskState.TASK_RUNNING, { state: TaskState.TASK_STARTING }),
  ]
  const context = { nowMs: 0, nodeName: () => 'w1', isLost: () => false }
  return new TaskHistory([slot], false, context).crashLoop()?.text ?? ''
}

test('reboots of a host neither count as a crash loop nor hide one', (t) => {
  t.is(crashLoopAfter('reboot', 'reboot', 'reboot'), '')
  t.is(crashLoopAfter('crash', 'crash', 'reboot'), '')
  t.regex(crashLoopAfter('crash', 'crash', 'reboot', 'crash'), /^crash loop: exited 3 times .* on w1: crash$/)
})
