import test from 'ava'
import { TimelineEntry, TimelineProblem } from '#proto'
import type { ActiveProblem } from '../../../src/manager/problems/index.js'
import { ProblemTracker } from '../../../src/manager/timeline/problem-tracker.js'
import { leadingStore } from '../support/cluster.js'
import { FakeClock } from '../support/fake-clock.js'

test('a leader that learns late of the end of a problem records its next occurrence, once', (t) => {
  const clock = new FakeClock()
  const messages: string[] = []
  const tracker = new ProblemTracker({
    store: leadingStore(clock).store,
    clock,
    record: ({ message }) => messages.push(message),
  })
  const key = 'node_down/node/w1'
  const entry = (recordedClusterMs: number, isResolved: boolean) =>
    TimelineEntry.create({ problem: TimelineProblem.create({ key, recordedClusterMs, isResolved }) })
  tracker.adopt(entry(1, false))
  const subject = { type: 'node', name: 'w1' }
  tracker.observe([{ key, incidentKey: key, subject, cause: 'is down again', sinceMs: clock.now() } as ActiveProblem])
  t.deepEqual(messages, [])
  for (let i = 0; i < 2; i++) tracker.adopt(entry(2, true))
  t.deepEqual(messages, ['is down again'])
})
