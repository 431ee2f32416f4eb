import test from 'ava'
import { Meta, Task, TaskStartup, TaskStatus } from '#proto'
import { nodeTimeOf } from '../../../src/common/index.js'
import { withClusterTimes } from '../../../src/manager/dispatcher/reported-times.js'
import { clusterMs, listeningSinceMs, timestamp } from '../../../src/manager/objects/index.js'

/** The three clocks at the arrival of a report. */
const CLUSTER_MS = 1_000_000
const LEADER_MS = 5_000_000
const NODE_MS = 9_000_000
const ARRIVAL = { now: timestamp(LEADER_MS, CLUSTER_MS), nodeNowMs: NODE_MS }

/** Returns a task that was created a minute ago. */
const taskWith = (status: Partial<TaskStatus> = {}): Task =>
  Task.create({
    meta: Meta.create({ createdAt: timestamp(LEADER_MS - 60_000, CLUSTER_MS - 60_000) }),
    status: TaskStatus.create(status),
  })

const listeningFor = (ms: number): TaskStartup => TaskStartup.create({ listeningSinceMs: nodeTimeOf(NODE_MS - ms) })

test("a node's time keeps its age, within the life of its task", (t) => {
  const ageOf = (ms: number): number =>
    CLUSTER_MS - clusterMs(withClusterTimes(taskWith(), listeningFor(ms), ARRIVAL).listeningSince)
  t.deepEqual([2000, -2000, 3_600_000].map(ageOf), [2000, 0, 60_000])
  t.is(withClusterTimes(taskWith(), listeningFor(2000), ARRIVAL).answeringSince, null)
})

test('a repeated time keeps its first conversion, and a node cannot set one itself', (t) => {
  const startup = withClusterTimes(taskWith(), listeningFor(2000), ARRIVAL)
  const later = { ...ARRIVAL, nodeNowMs: NODE_MS + 30_000 }
  const reported = { ...listeningFor(2000), listeningSince: timestamp(1), answeringSince: timestamp(1) }
  t.deepEqual(withClusterTimes(taskWith({ startup }), reported, later), startup)
})

test('a time that a leader of 0.9.0 has stored counts from its report', (t) => {
  const task = taskWith({ startup: listeningFor(2000), appliedAt: ARRIVAL.now })
  t.is(listeningSinceMs(task), CLUSTER_MS)
  // @ts-expect-error The two clocks cannot be mixed.
  void (CLUSTER_MS - task.status!.startup!.listeningSinceMs)
})
