import test from 'ava'
import { TaskMonitor } from '../../src/cli/service/monitor.js'
import type { Task } from '../../src/compose/stack/index.js'

const running = (...ids: string[]): Task[] =>
  ids.map((ID) => ({ ID, ServiceID: 's', CreatedAt: '', DesiredState: 'running', Status: { State: 'running' } }))

test('a deploy converges when each new task has run for the monitor period; a restart begins it again', (t) => {
  const monitor = new TaskMonitor(5_000, new Set(['old']))
  t.true(monitor.areStable(running('old'), 0))
  t.false(monitor.areStable(running('old', 'a'), 1_000))
  t.false(monitor.areStable(running('old', 'b'), 6_000))
  t.true(monitor.areStable(running('old', 'b'), 11_000))
})
