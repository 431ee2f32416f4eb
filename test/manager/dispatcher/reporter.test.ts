import { EventEmitter } from 'node:events'
import type * as grpc from '@grpc/grpc-js'
import test from 'ava'
import { NodeDescription, ReportBatch, TaskStatus, TaskStatusUpdate } from '#proto'
import { Emitter, nullLogger } from '../../../src/common/index.js'
import { Reporter } from '../../../src/manager/dispatcher/index.js'
import { REPORT_BYTES_MAX } from '../../../src/manager/dispatcher/options.js'
import { FakeClock } from '../support/fake-clock.js'

/** A leader behind a fake gRPC client. */
class FakeLeader {
  readonly batches: ReportBatch[] = []
  isReachable = true
  /** Batches with statuses are not acknowledged. */
  hasSlowDisk = false
  readonly client = {
    makeBidiStreamRequest: () => {
      const call = new EventEmitter()
      const write = (batch: ReportBatch): void => {
        if (!this.isReachable) return
        this.batches.push(batch)
        if (this.hasSlowDisk && batch.reports.some((r) => r.statuses.length > 0)) return
        queueMicrotask(() => call.emit('data', { sequence: batch.sequence }))
      }
      return Object.assign(call, { write, cancel: () => {} })
    },
  } as unknown as grpc.Client
}

/** A follower's reporter with one agent, which sends a heartbeat every second, or as it was granted. */
async function follower(periodMs = 1000) {
  const clock = new FakeClock()
  const changed = new Emitter<void>()
  const state = { leader: new FakeLeader(), stalls: 0, reconnects: 0 }
  const link = {
    connection: () => state.leader.client,
    onChange: (listener: () => void) => changed.on(listener),
    reconnect: () => void state.reconnects++,
  }
  const reporter = new Reporter(link, () => null, 'm2', clock, nullLogger)
  reporter.onStalled(() => state.stalls++)
  reporter.register('a', 's', NodeDescription.create(), '192.0.2.1')
  reporter.heard('a', 's', periodMs)
  clock.every(periodMs, () => reporter.heard('a', 's', periodMs))
  await clock.advance(2000)
  return { clock, changed, state, reporter }
}

const update = TaskStatusUpdate.create({ taskId: 't' })

test('a reporter stalls after 4 s without an acknowledgement, once, and recovers with the next one', async (t) => {
  const { clock, state, reporter } = await follower()
  state.leader.isReachable = false
  await clock.advance(3500)
  t.false(reporter.isStalled)
  await clock.advance(500)
  t.true(reporter.isStalled)
  await clock.advance(8000)
  t.like(state, { stalls: 1, reconnects: 3 })
  state.leader.isReachable = true
  await clock.advance(500)
  t.false(reporter.isStalled)
})

test('with a long heartbeat period, a reporter keeps its stream and sessions through a pause of the leader', async (t) => {
  const { clock, state, reporter } = await follower(10_000)
  state.leader.isReachable = false
  await clock.advance(12_500)
  t.like(state, { stalls: 0, reconnects: 0 })
  await clock.advance(500)
  t.like(state, { stalls: 1, reconnects: 1 })
  await clock.advance(500)
  t.true(reporter.isStalled)
})

test('beside agents with a long period, an older agent is still handed over after 4 s', async (t) => {
  const { clock, state, reporter } = await follower(10_000)
  reporter.register('old', 's', NodeDescription.create(), '192.0.2.2')
  state.leader.isReachable = false
  await clock.advance(4000)
  t.true(reporter.isStalled)
})

test('with a long heartbeat period, a busy leader gets a batch of statuses again only after 28 s', async (t) => {
  const { clock, state, reporter } = await follower(10_000)
  const sent = () => state.leader.batches.filter((b) => b.reports.some((r) => r.statuses.length > 0)).length
  state.leader.hasSlowDisk = true
  reporter.statuses('a', 's', [update]).catch(() => {})
  await clock.advance(27_000)
  t.is(sent(), 1)
  await clock.advance(2000)
  t.is(sent(), 2)
})

test('heartbeats reach a leader whose disk is slow, and the reporter does not stall', async (t) => {
  const { clock, state, reporter } = await follower()
  state.leader.hasSlowDisk = true
  reporter.statuses('a', 's', [update]).catch(() => {})
  await clock.advance(100)
  state.leader.batches.length = 0
  await clock.advance(8000)
  t.is(state.leader.batches.filter((b) => b.reports.some((r) => r.nodeId === 'a')).length, 8)
  t.is(state.stalls, 0)
})

test('a batch that waits for a dead leader does not delay the registration with the next one', async (t) => {
  const { clock, changed, state, reporter } = await follower()
  state.leader.isReachable = false
  const stored = reporter.statuses('a', 's', [update])
  await clock.advance(1500)
  state.leader = new FakeLeader()
  changed.emit()
  await clock.advance(250)
  const reports = state.leader.batches.flatMap((b) => b.reports)
  t.true(reports.some((r) => r.description !== null && r.statuses.length === 1))
  await stored
  t.is(state.stalls, 0)
})

test('statuses and descriptions above 8 MiB reach the leader in small batches, in order', async (t) => {
  const { clock, state, reporter } = await follower()
  state.leader.batches.length = 0
  const text = 'x'.repeat(100_000)
  const ids = Array.from({ length: 100 }, (_, i) => `id${i}`)
  const stored = reporter.statuses(
    'a',
    's',
    ids.map((taskId) => ({ taskId, status: TaskStatus.create({ err: text }) })),
  )
  for (const id of ids) reporter.register(id, 's', NodeDescription.create({ engineLabels: { text } }), '192.0.2.2')
  await clock.advance(2000)
  await stored
  const { batches } = state.leader
  t.true(batches.every((batch) => ReportBatch.encode(batch).length < REPORT_BYTES_MAX + 4096))
  const reports = batches.flatMap((batch) => batch.reports)
  t.deepEqual(
    reports.flatMap((r) => r.statuses.map((s) => s.taskId)),
    ids,
  )
  t.deepEqual(
    reports.flatMap((r) => (r.description ? [r.nodeId] : [])),
    ids,
  )
})

test("nodes that wait for their session, or for the leader's disk, are reported as queued", async (t) => {
  const { clock, state, reporter } = await follower()
  state.leader.hasSlowDisk = true
  reporter.statuses('a', 's', [update]).catch(() => {})
  await clock.advance(100)
  reporter.register('b', 's', NodeDescription.create(), '192.0.2.2')
  reporter.queued('c')
  await clock.advance(2000)
  t.deepEqual(state.leader.batches.flatMap((batch) => batch.queuedNodes).sort(), ['b', 'c'])
})
