import test from 'ava'
import { NodeReport } from '#proto'
import { DuplicateDetector } from '../../../src/manager/dispatcher/duplicate-detector.js'
import { nodeProblems } from '../../../src/manager/problems/node-rules.js'
import { DispatcherFixture, nodeId } from './fixture.js'

/** Each step is a session of three seconds, by the agent with that instance id. Returns the node's problems. */
async function afterSessions(f: DispatcherFixture, instanceIds: readonly number[]): Promise<string[]> {
  for (const instanceId of instanceIds) {
    const call = f.connect(0, { instanceId })
    for (let i = 0; i < 3; i++) {
      await f.clock.advance(1000)
      call.send({ beat: { periodMs: 0, clockMs: 0 } })
    }
  }
  return nodeProblems(f.store.view().get('node', nodeId(0))!).map((p) => p.kind)
}

test("agents that keep replacing each other's session are a problem of their node, until one stops", async (t) => {
  const f = await DispatcherFixture.create(1)
  t.deepEqual(await afterSessions(f, [1, 2, 1, 2, 1, 2, 1, 2]), ['node_duplicated'])
  t.deepEqual(await afterSessions(f, Array(8).fill(1)), [])
})

test('an agent that reconnects, restarts or is too old for an instance id is no problem', async (t) => {
  for (const instanceIds of [
    Array(10).fill(1),
    [1, 2, 3, 4, 5, 6, 7, 8, 9],
    [1, 1, 1, 1, 2, 1, 2, 2, 2],
    Array(10).fill(0),
  ])
    t.deepEqual(await afterSessions(await DispatcherFixture.create(1), instanceIds), [])
})

test('agents that have sessions with different managers are found by their heartbeats', (t) => {
  const detector = new DuplicateDetector()
  const report = (sessionId: string, fields: Partial<NodeReport> = {}): NodeReport =>
    NodeReport.create({ nodeId: 'n', sessionId, ...fields })
  detector.observe(report('a', { instanceId: 1, address: '192.0.2.1' }), 0)
  detector.observe(report('b', { instanceId: 2, address: '192.0.2.2' }), 0)
  const changes: [number, readonly string[]][] = []
  for (let ms = 0; ms <= 60_000; ms += 1000) {
    for (const session of ms <= 30_000 ? ['a', 'b'] : ['a']) detector.observe(report(session), ms)
    if (detector.sweep(ms).includes('n')) changes.push([ms, detector.addressesOf('n')])
  }
  t.deepEqual(changes, [
    [10_000, ['192.0.2.1', '192.0.2.2']],
    [50_000, []],
  ])
})
