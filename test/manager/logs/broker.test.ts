import test from 'ava'
import {
  Annotations,
  Cluster,
  ContainerStatus,
  KeptLog,
  LogChunk,
  LogLine,
  LogRequest,
  Node,
  NodeState,
  NodeStatus,
  Service,
  ServiceLogsRequest,
  Task,
  TaskState,
  TaskStatus,
} from '#proto'
import { unavailable } from '../../../src/common/index.js'
import { Channel } from '../../../src/manager/logs/channel.js'
import { LogBroker, type LogModules } from '../../../src/manager/logs/index.js'
import { leadingStore } from '../support/cluster.js'
import { FakeClock } from '../support/fake-clock.js'

const line = (taskId: string, seconds: number, text: string): LogLine =>
  LogLine.create({ taskId, timestamp: { seconds, nanos: 0, clockOffsetMs: 0 }, stream: 1, data: Buffer.from(text) })

/** A service whose nodes answer as the test says. An error in place of a chunk ends the node's session. */
async function cluster(kept: readonly KeptLog[] = []) {
  const clock = new FakeClock()
  const { store } = leadingStore(clock)
  await store.update((tx) => tx.create('service', Service.create({ id: 'web' })))
  const subscriptions: { request: LogRequest; answers: Channel<LogChunk | Error> }[] = []
  async function* logs(_nodeId: string, request: LogRequest, signal: AbortSignal): AsyncGenerator<LogChunk> {
    const answers = new Channel<LogChunk | Error>(100)
    signal.addEventListener('abort', () => answers.close())
    subscriptions.push({ request, answers })
    for await (const answer of answers) {
      if (answer instanceof Error) throw answer
      yield answer
      if (answer.end) return
    }
  }
  const broker = new LogBroker({
    store,
    clock,
    dispatcher: { holds: () => true, logs },
    keptLogs: async () => new Map(kept.map((log) => [log.taskId, log])),
  } as unknown as LogModules)
  const end = new AbortController()
  const seen: string[] = []
  return {
    ...{ store, clock, subscriptions, seen, end },
    async setTask(id: string, state: TaskState, pid = 0): Promise<void> {
      const status = TaskStatus.create({ state, container: pid ? ContainerStatus.create({ pid }) : null })
      await store.update((tx) => {
        const old = tx.get('task', id)
        if (old) tx.update('task', { ...old, status })
        else tx.create('task', Task.create({ id, serviceId: 'web', nodeId: `node-${id}`, status }))
      })
      await clock.settle()
    },
    async answer(index: number, answer: Partial<LogChunk> | Error): Promise<void> {
      await subscriptions[index]!.answers.push(answer instanceof Error ? answer : LogChunk.create(answer))
      await clock.settle()
    },
    async read(options: Partial<LogRequest>): Promise<void> {
      const request = ServiceLogsRequest.create({ serviceIds: ['web'], options: LogRequest.create(options) })
      for await (const part of broker.logs(request, end.signal))
        seen.push(...part.lines.map((l) => Buffer.from(l.data).toString()), ...(part.warning ? ['warning'] : []))
    },
  }
}

test('a later task is followed from its first line, and not before its container has started', async (t) => {
  const c = await cluster()
  const reading = c.read({ follow: true, tail: 0 })
  await c.clock.advance(1000)
  for (const state of [TaskState.TASK_ASSIGNED, TaskState.TASK_READY, TaskState.TASK_STARTING])
    await c.setTask('a', state)
  await c.setTask('rejected', TaskState.TASK_REJECTED)
  t.is(c.subscriptions.length, 0)
  await c.setTask('a', TaskState.TASK_STARTING, 42)
  await c.setTask('a', TaskState.TASK_RUNNING, 42)
  await c.setTask('crashed', TaskState.TASK_FAILED)
  t.deepEqual(
    c.subscriptions.map(({ request }) => [request.taskIds, request.tail]),
    [
      [['a'], -1],
      [['crashed'], -1],
    ],
  )
  await c.answer(0, { lines: [line('a', 1, 'ready')] })
  t.deepEqual(c.seen, ['ready'])
  c.end.abort()
  await reading
})

test('when a node loses its session, its log continues without a repeated or missing line', async (t) => {
  const c = await cluster()
  await c.setTask('a', TaskState.TASK_RUNNING)
  const reading = c.read({ follow: true, tail: 10 })
  await c.clock.advance(1000)
  await c.answer(0, { lines: [line('a', 1, 'one'), line('a', 2, 'two')] })
  for (const index of [0, 1]) {
    await c.answer(index, new Error('the session ended'))
    await c.clock.advance(1000)
  }
  t.like(c.subscriptions[2]!.request, { tail: -1, since: { seconds: 2 } })
  await c.answer(2, { lines: [line('a', 2, 'two'), line('a', 2, 'three'), line('a', 3, 'four')] })
  t.deepEqual(c.seen, ['one', 'two', 'warning', 'three', 'four'])
  c.end.abort()
  await reading
})

/** Reads a log without `follow`. Each subscription gets the next list of answers, and the last list is repeated. */
async function readOnce(status: Partial<NodeStatus>, script: (Partial<LogChunk> | Error)[][]) {
  const c = await cluster()
  await c.store.update((tx) => tx.create('node', Node.create({ id: 'node-a', status: NodeStatus.create(status) })))
  await c.setTask('a', TaskState.TASK_RUNNING)
  const reading = c.read({ tail: -1 })
  await c.clock.advance(1)
  for (let i = 0; i < c.subscriptions.length; i++) {
    for (const answer of script[i] ?? script.at(-1)!) await c.answer(i, answer)
    await c.clock.advance(200)
  }
  await reading
  return { seen: c.seen, attempts: c.subscriptions.length }
}

test('a healthy node that is moving its session is asked again, for a while and only before its first line', async (t) => {
  const ready = { state: NodeState.NODE_READY }
  const lost = unavailable('sessionLost', 'the session ended')
  const lines = [line('a', 1, 'one')]
  t.deepEqual(await readOnce(ready, [[lost], [{ lines, end: true }]]), { seen: ['one'], attempts: 2 })
  t.deepEqual(await readOnce(ready, [[lost]]), { seen: ['warning'], attempts: 26 })
  t.is((await readOnce(ready, [[{ lines }, lost]])).attempts, 1)
  for (const status of [{ state: NodeState.NODE_DOWN }, { ...ready, unresponsive: true }])
    t.deepEqual(await readOnce(status, [[lost]]), { seen: ['warning'], attempts: 1 })
})

test('existing lines are sorted by time, and a node that does not answer holds them back only for a while', async (t) => {
  const c = await cluster()
  for (const id of ['a', 'b', 'slow']) await c.setTask(id, TaskState.TASK_RUNNING)
  const reading = c.read({ tail: 3 })
  await c.clock.settle()
  const of = (id: string): number => c.subscriptions.findIndex((s) => s.request.taskIds.includes(id))
  await c.answer(of('a'), {
    lines: [line('a', 2, 'a2'), line('a', 4, 'a4'), line('a', 0, 'clock set back')],
    end: true,
  })
  await c.answer(of('b'), { lines: [line('b', 1, 'b1'), line('b', 3, 'b3')], end: true })
  await c.clock.advance(20_000)
  t.deepEqual(c.seen, [])
  await c.clock.advance(10_000)
  t.deepEqual(c.seen, ['b1', 'a2', 'b3', 'a4', 'clock set back'])
  await c.answer(of('slow'), { lines: [line('slow', 1, 'late')], end: true })
  await reading
  t.is(c.seen.at(-1), 'late')
})

for (const failure of ['is marked down', 'stays silent'])
  test(`the log ends with a warning if a node that was asked ${failure}`, async (t) => {
    const c = await cluster()
    const node = (state: NodeState) => ({ id: 'node-a', status: NodeStatus.create({ state }) })
    await c.store.update((tx) => tx.create('node', Node.create(node(NodeState.NODE_READY))))
    for (const id of ['a', 'b']) await c.setTask(id, TaskState.TASK_RUNNING)
    const reading = c.read({ tail: -1 })
    await c.clock.advance(1)
    await c.answer(1, { lines: [line('b', 1, 'b1')], end: true })
    if (failure === 'stays silent') await c.clock.advance(300_000)
    else await c.store.update((tx) => tx.update('node', { ...tx.get('node', 'node-a')!, ...node(NodeState.NODE_DOWN) }))
    await reading
    t.deepEqual(c.seen.sort(), ['b1', 'warning'])
  })

for (const withDeletedTasks of [false, true])
  test(`kept lines stand in for a lost node${withDeletedTasks ? ', and on request for a deleted task' : ''}`, async (t) => {
    const c = await cluster(
      ['deleted', 'lost', 'present'].map((taskId, i) =>
        KeptLog.create({
          taskId,
          serviceId: 'web',
          node: { id: 'n', name: 'n' },
          lines: [line('', i, 'early'), line('', i, `kept ${taskId}`)],
        }),
      ),
    )
    for (const id of ['lost', 'present']) await c.setTask(id, TaskState.TASK_FAILED)
    const reading = c.read({ stdout: true, tail: 1, withDeletedTasks })
    await c.clock.advance(1)
    await c.answer(0, new Error('the session is lost'))
    await c.answer(1, { lines: [line('present', 2, 'from the node')], end: true })
    await reading
    t.deepEqual(c.seen, [...(withDeletedTasks ? ['kept deleted'] : []), 'kept lost', 'from the node'])
  })

test("lines from before an admin's deletion are left out", async (t) => {
  const c = await cluster()
  await c.setTask('a', TaskState.TASK_RUNNING)
  await c.store.update((tx) => {
    tx.create('cluster', Cluster.create({ id: 'cluster', logDeletions: [{ service: 'web', timeMs: 1500 }] }))
    tx.update('task', { ...tx.get('task', 'a')!, serviceAnnotations: Annotations.create({ name: 'web' }) })
  })
  const reading = c.read({})
  await c.clock.settle()
  await c.answer(0, { lines: [line('a', 1, 'password'), line('a', 2, 'later')], end: true })
  await reading
  t.deepEqual(c.seen, ['later'])
})
