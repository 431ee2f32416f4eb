import test from 'ava'
import {
  ManagerStatus,
  Node,
  NodeDescription,
  NodeState,
  NodeStatus,
  Reachability,
  TimelineEntry,
  TimelineProblem,
} from '#proto'
import { LEADERSHIP_CHANGE } from '../../../src/manager/objects/index.js'
import { type ActiveProblem, problemKey } from '../../../src/manager/problems/index.js'
import { nodeProblems } from '../../../src/manager/problems/node-rules.js'
import { EntryFolder } from '../../../src/manager/timeline/fold.js'
import { nodeChanges } from '../../../src/manager/timeline/node-changes.js'
import { ProblemEntries } from '../../../src/manager/timeline/problem-entries.js'
import { leadingStore } from '../support/cluster.js'
import { FakeClock } from '../support/fake-clock.js'

test('a leader that learns late of the end of a problem records its next occurrence, once', (t) => {
  const clock = new FakeClock()
  const messages: string[] = []
  const timeline = new ProblemEntries({
    store: leadingStore(clock).store,
    clock,
    record: ({ message }) => messages.push(message),
  })
  const key = 'node_down/node/w1'
  const entry = (recordedClusterMs: number, isResolved: boolean) =>
    TimelineEntry.create({ problem: TimelineProblem.create({ key, recordedClusterMs, isResolved }) })
  timeline.adopt(entry(1, false))
  const subject = { type: 'node', name: 'w1' }
  const since = { sinceMs: clock.now(), observedMs: clock.monotonic() - 5000 }
  const problems = [{ ...since, key, incidentKey: key, subject, cause: 'is down again' } as ActiveProblem]
  timeline.observe(problems)
  t.deepEqual(messages, [])
  for (let i = 0; i < 2; i++) {
    timeline.adopt(entry(2, true))
    timeline.observe(problems)
  }
  t.deepEqual(messages, ['is down again'])
})

test('a node that was recorded as unknown is recorded again when it is down, also by the next leader', async (t) => {
  const clock = new FakeClock()
  const entries: TimelineEntry[] = []
  const newLeader = () =>
    new ProblemEntries({
      store: leadingStore(clock).store,
      clock,
      record: (change) => entries.push(TimelineEntry.create(change)),
    })
  const key = 'node_down/node/w1'
  const since = { sinceMs: clock.now(), observedMs: clock.monotonic() }
  const problem = { ...since, key, incidentKey: key, kind: 'node_down', subject: { type: 'node', name: 'w1' } }
  await clock.advance(5000)
  newLeader().observe([{ ...problem, cause: 'is unknown', isUndecided: true } as ActiveProblem])
  const next = newLeader()
  next.adopt(entries[0]!)
  for (const cause of ['is unknown', 'is down', 'is down'])
    next.observe([{ ...problem, cause, isUndecided: cause === 'is unknown' } as ActiveProblem])
  t.deepEqual(
    entries.map(({ message }) => message),
    ['is unknown', 'is down'],
  )
})

test("a manager's restart has one entry for its beginning and one for its end, in plain words", async (t) => {
  const clock = new FakeClock()
  const messages: string[] = []
  const timeline = new ProblemEntries({
    store: leadingStore(clock).store,
    clock,
    record: ({ message }) => messages.push(message),
  })
  const since = { sinceMs: clock.now(), observedMs: clock.monotonic() }
  const observe = (state: NodeState, reachability: Reachability): void => {
    const status = NodeStatus.create({ state, message: state === NodeState.NODE_READY ? '' : LEADERSHIP_CHANGE })
    const managerStatus = ManagerStatus.create({ reachability, address: 'm1:2377' })
    const problems = nodeProblems(Node.create({ id: 'm1', status, managerStatus }))
    timeline.observe(
      problems.map((p) => ({ ...p, ...since, key: problemKey(p), incidentKey: problemKey(p) }) as ActiveProblem),
    )
  }
  await clock.advance(6000)
  observe(NodeState.NODE_UNKNOWN, Reachability.UNREACHABLE)
  observe(NodeState.NODE_READY, Reachability.UNREACHABLE)
  observe(NodeState.NODE_READY, Reachability.REACHABLE)
  t.deepEqual(messages.splice(0), [
    'has not connected to the new leader',
    'resolved after 6s (has not connected to the new leader)',
  ])
  // A manager that is ready and stays unreachable has a problem of its own.
  observe(NodeState.NODE_READY, Reachability.UNREACHABLE)
  t.deepEqual(messages, ['the leader cannot reach it at m1:2377'])
})

test('missed heartbeats get an entry only if the node has no problem that says so', (t) => {
  const view = leadingStore(new FakeClock()).store.view()
  const entriesOf = (state: NodeState, reachability: Reachability): string[] => {
    const node = (unresponsive: boolean): Node =>
      Node.create({
        id: 'm1',
        description: NodeDescription.create({ hostname: 'm1' }),
        status: NodeStatus.create({ state, unresponsive }),
        managerStatus: ManagerStatus.create({ reachability }),
      })
    return [...nodeChanges(view, node(false), node(true))].map(({ message }) => message)
  }
  t.deepEqual(entriesOf(NodeState.NODE_READY, Reachability.REACHABLE), ['is missing heartbeats'])
  t.deepEqual(entriesOf(NodeState.NODE_UNKNOWN, Reachability.REACHABLE), [])
  t.deepEqual(entriesOf(NodeState.NODE_READY, Reachability.UNREACHABLE), [])
})

test('outages of a service are not folded if they have different causes', async (t) => {
  const clock = new FakeClock()
  const folder = new EntryFolder([])
  const timeline = new ProblemEntries({
    store: leadingStore(clock).store,
    clock,
    record: (change, timeMs) => folder.add({ ...change, timeMs, id: '' }),
  })
  for (const node of ['w1', 'w1', 'w1', 'w1', 'w1', 'w2']) {
    const problem = {
      ...{ key: 'tasks_missing/service/db', incidentKey: `node_down/node/${node}`, cause: `is on ${node}` },
      ...{ subject: { type: 'service', name: 'db' }, sinceMs: clock.now(), observedMs: clock.monotonic() },
    } as ActiveProblem
    for (const problems of [[problem], [], []]) {
      await clock.advance(10_000)
      timeline.observe(problems)
    }
  }
  const entries = folder.changedRecords().map(({ data }) => TimelineEntry.decode(data))
  t.deepEqual(
    entries.slice(-4).map(({ count, message }) => `${count} ${message}`),
    ['2 is on w1', '2 resolved after 20s (is on w1)', '1 is on w2', '1 resolved after 20s (is on w2)'],
  )
})
