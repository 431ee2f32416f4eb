import test from 'ava'
import { healthJson } from '../../src/api/convert/service.js'
import { ApiError } from '../../src/cli/api.js'
import { Poller } from '../../src/cli/polling.js'
import { waitForMovedReplicas } from '../../src/cli/volume/move.js'
import { runningReplicas } from '../../src/cli/volume/stopped-tasks.js'
import { runAtOnce } from '../../src/common/index.js'
import type { Task } from '../../src/compose/stack/index.js'
import { serviceCondition } from '../../src/manager/derived-state/index.js'
import { RUNS, startCluster } from '../manager/support/cluster.js'
import { FakeClock } from '../manager/support/fake-clock.js'

const nodes = { Source: { NodeID: 'n1', Hostname: 'w1' }, Target: { NodeID: 'n2', Hostname: 'w2' } }

/** The task that was created in second `n`. */
const task = (n: number, NodeID: string, State: string, Err?: string): Task => ({
  ID: `t${n}`,
  ServiceID: 's',
  Slot: 1,
  NodeID,
  CreatedAt: new Date(n * 1000).toISOString(),
  DesiredState: ['shutdown', 'rejected', 'failed'].includes(State) ? 'shutdown' : 'running',
  Status: Err === undefined ? { State } : { State, Err },
})
const running = task(1, 'n1', 'running')

/** The outcome, if the service has the first list of tasks before the move, then the others, and keeps the last. */
async function outcomeOf(lists: (Task[] | ApiError)[], targetState = 'ready'): Promise<string> {
  const clock = new FakeClock()
  const get = async <T>(path: string): Promise<T> => {
    if (path === '/nodes') return [{ ID: 'n2', Status: { State: targetState } }] as T
    if (path !== '/tasks') return { Services: ['db'] } as T
    const list = lists.length > 1 ? lists.shift() : lists[0]
    if (list instanceof ApiError) throw list
    return list as T
  }
  const poller = new Poller({ get }, () => {}, clock)
  let outcome = 'waiting'
  void waitForMovedReplicas(poller, await runningReplicas(poller, 'data'), nodes, () => {})
    .then(
      () => 'done',
      (e: Error) => e.message,
    )
    .then((result) => {
      outcome = result
    })
  await clock.advance(70_000)
  return outcome
}

test('a move waits until the task runs on the target', async (t) => {
  const starting = [task(2, 'n2', 'starting')]
  t.is(await outcomeOf([[running], starting]), 'waiting')
  t.is(await outcomeOf([[running], [task(2, '', 'pending')], starting, [task(2, 'n2', 'running')]]), 'done')
  t.is(await outcomeOf([[running], [task(2, 'n2', 'failed', 'exit')], [task(3, 'n2', 'running')]]), 'done')
})

test('a move fails if the task cannot start on the target', async (t) => {
  const rejected = (n: number): Task => task(n, 'n2', 'rejected', 'no bind source')
  const error = /^the data is on w2, but service db does not run there: no bind source; .* back to w1$/
  t.regex(await outcomeOf([[running], [rejected(2), rejected(3), rejected(4), task(5, 'n2', 'preparing')]]), error)
  t.regex(await outcomeOf([[running], [rejected(2)]]), error)
  const withoutHistory = [2, 3, 4, 5].map((n) => [task(n, 'n2', 'preparing')])
  t.regex(await outcomeOf([[running], ...withoutHistory]), /3 tasks have ended/)
  t.regex(await outcomeOf([[running], [task(2, '', 'pending', 'no suitable node')]]), /no suitable node/)
})

test('if the target goes down, a move does not suggest moving back, which would be refused', async (t) => {
  t.is(
    await outcomeOf([[running], [task(2, 'n2', 'assigned')]], 'down'),
    'the data is on w2, but service db does not run there: the node is down; see `shoal service explain db`',
  )
})

test('a move does not wait for replicas that it has not stopped, or that are not wanted any more', async (t) => {
  const pending = task(2, '', 'pending')
  t.is(await outcomeOf([[pending]]), 'done')
  t.is(await outcomeOf([[task(1, 'n3', 'running')], [pending]]), 'done')
  t.is(await outcomeOf([[running], [{ ...pending, Slot: 2 }, task(3, 'n2', 'running')]]), 'done')
  t.is(await outcomeOf([[running], [task(0, 'n2', 'failed', 'long ago'), task(1, 'n1', 'shutdown')]]), 'done')
  t.is(await outcomeOf([[running], new ApiError('service db not found', 404)]), 'done')
})

for (const [runMs, outcome] of [
  [null, /^done$/],
  [1000, /does not run there/],
] as const)
  test(`by the managers' condition, a replica that runs for ${runMs ?? 'unlimited'} ms ends the wait with ${outcome}`, async (t) => {
    const c = await startCluster(2, { behaviours: { nginx: { ...RUNS, runMs } } })
    t.teardown(() => c.stop())
    const id = await c.createService('db')
    const get = async <T>(path: string, query?: object): Promise<T> =>
      (path === '/nodes'
        ? []
        : healthJson(c.service(id), runAtOnce(serviceCondition(c.store.view(), c.service(id), query)))) as T
    const waiting = waitForMovedReplicas(
      new Poller({ get }, () => {}, c.clock),
      [{ service: 'db', task: running }],
      nodes,
      () => {},
    ).then(
      () => 'done',
      (e: Error) => e.message,
    )
    await c.clock.advance(30_000)
    t.regex(await waiting, outcome)
  })
