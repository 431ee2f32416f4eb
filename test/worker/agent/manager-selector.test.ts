// Which manager an agent connects to, and when, on a fake clock and a fake network.
import { tmpdir } from 'node:os'
import test, { type ExecutionContext } from 'ava'
import { ManagerMessage, Node, SessionInfo } from '#proto'
import type { TlsIdentity } from '../../../src/common/grpc/index.js'
import { BoundedQueue, nullLogger, seededRng, unavailable } from '../../../src/common/index.js'
import { NODE_DOWN_MS } from '../../../src/manager/dispatcher/options.js'
import { ManagerSelector } from '../../../src/worker/agent/manager-selector.js'
import { createAgent } from '../../../src/worker/index.js'
import { REBALANCE_MS } from '../../../src/worker/options.js'
import { FakeClock } from '../../manager/support/fake-clock.js'
import { FakeExecutor, FakeHost } from '../fake-executor.js'
import { temporaryDir } from '../support.js'

const MANAGERS = ['m1', 'm2', 'm3']
const sessionInfo = (ingressIndex: number): SessionInfo =>
  SessionInfo.create({
    node: Node.create({ ingressIndex }),
    managers: MANAGERS.map((id) => ({ nodeId: id, address: id })),
  })

test('workers spread evenly over the managers, and those of a failed manager over the others', (t) => {
  const selectors = Array.from({ length: 30 }, (_, i) => {
    const selector = new ManagerSelector(`w${i}`, () => MANAGERS)
    selector.update(sessionInfo(4 + i))
    return selector
  })
  const spread = (): number[] => MANAGERS.map((m) => selectors.filter((s) => s.next() === m).length)
  t.deepEqual(spread(), [10, 10, 10])
  for (const s of selectors) s.noteFailure('m2')
  t.deepEqual(spread(), [15, 0, 15])
})

test("a manager's agent prefers its own manager", (t) => {
  const selector = new ManagerSelector('m2', () => ['localhost', ...MANAGERS])
  selector.update(sessionInfo(2))
  t.is(selector.preferred, 'localhost')
})

/** A connected worker that prefers m1. Managers in `off` time out, or refuse at once with `isRefusing`. */
async function worker(t: ExecutionContext, seed = 1, isRefusing = false) {
  const clock = new FakeClock()
  const off = new Set<string>()
  const sessions: { address: string; messages: BoundedQueue<ManagerMessage> }[] = []
  const unreachable = unavailable('unreachable', 'no route to host')
  const agent = createAgent(
    { dir: await temporaryDir(t), scratchDir: tmpdir(), nodeId: 'w' },
    {
      clock,
      rng: seededRng(seed),
      logger: nullLogger,
      executor: new FakeExecutor(new FakeHost()),
      identity: () => ({}) as TlsIdentity,
      managers: () => MANAGERS,
      onSession: () => {},
      onRemoved: () => {},
      check: (address) => (off.has(address) ? Promise.reject(unreachable) : Promise.resolve()),
      dial(address) {
        const messages = new BoundedQueue<ManagerMessage>(10)
        sessions.push({ address, messages })
        if (!off.has(address)) messages.push(ManagerMessage.create({ session: sessionInfo(3) }))
        else if (isRefusing) messages.fail(unreachable)
        return { messages, send: () => {}, writable: async () => {}, close: () => messages.close() }
      },
    },
  )
  await agent.start()
  t.teardown(() => agent.stop())
  await clock.advance(1000)
  return {
    clock,
    off,
    sessions,
    manager: () => (agent.connected ? sessions.at(-1)!.address : null),
    breakSession: () => sessions.at(-1)!.messages.fail(unreachable),
  }
}

test('an agent keeps its session while its preferred manager is away, and returns after it', async (t) => {
  const w = await worker(t)
  t.is(w.manager(), 'm1')
  w.off.add('m1')
  w.breakSession()
  await w.clock.advance(5 * REBALANCE_MS)
  t.deepEqual(
    w.sessions.map((s) => s.address),
    ['m1', 'm3'],
  )
  w.off.clear()
  await w.clock.advance(REBALANCE_MS + 100)
  t.is(w.manager(), 'm1')
  await w.clock.advance(5 * REBALANCE_MS)
  t.is(w.sessions.length, 3)
})

test('an agent whose second manager fails too skips the preferred one that is still away', async (t) => {
  const w = await worker(t)
  w.off.add('m1')
  w.breakSession()
  await w.clock.advance(2 * REBALANCE_MS)
  w.off.add('m3')
  w.breakSession()
  await w.clock.advance(200)
  t.is(w.manager(), 'm2')
})

for (const isRefusing of [false, true])
  test(`after repeated outages of 5 s with ${isRefusing ? 'refusals' : 'timeouts'}, an agent is back before its node is down`, async (t) => {
    for (let seed = 1; seed <= 5; seed++) {
      const w = await worker(t, seed, isRefusing)
      for (let outage = 0; outage < 4; outage++) {
        for (const m of MANAGERS) w.off.add(m)
        // The keepalive notices after 2 to 3 s.
        await w.clock.advance(2000 + 250 * outage)
        w.breakSession()
        await w.clock.advance(3000 - 250 * outage)
        w.off.clear()
        // The leader's last heartbeat may be 1.5 s older than the outage.
        await w.clock.advance(NODE_DOWN_MS - 5000 - 1500 - 500)
        t.not(w.manager(), null, `seed ${seed}, outage ${outage}`)
      }
    }
  })
