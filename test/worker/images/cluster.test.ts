import test from 'ava'
import { SOURCE_POLL_INTERVAL_MS } from '../../../src/worker/images/options.js'
import { ImageCluster, SESSION_MS, type Trouble } from './cluster.js'

const NONE: Trouble = { busyMs: 0, busy: 0, broken: 0, off: 0, leaderMs: 1e9 }

interface Scenario {
  readonly title: string
  readonly nodes: number
  readonly trouble: Partial<Trouble>
  /** All have it by then, in simulated seconds. */
  readonly seconds: number
}

const SCENARIOS: readonly Scenario[] = [
  { title: 'a quiet one', nodes: 8, trouble: {}, seconds: 5 },
  { title: 'busy hosts', nodes: 3, trouble: { busyMs: 4_000, busy: 0.1 }, seconds: 12 },
  { title: 'a host that is switched off', nodes: 5, trouble: { off: 1, broken: 0.05 }, seconds: 12 },
  { title: 'a new leader', nodes: 6, trouble: { leaderMs: 600, off: 1, broken: 0.1 }, seconds: 15 },
]

for (const { title, nodes, trouble, seconds } of SCENARIOS)
  test(`what one node of a cluster has comes to all, and no registry is asked: ${title}`, async (t) => {
    for (let seed = 1; seed <= 15; seed++) {
      const c = new ImageCluster(seed, nodes, { ...NONE, ...trouble }).start()
      await c.run(seconds)
      t.deepEqual(c.missing, [], `seed ${seed}: after ${seconds} s`)
      t.is(c.registryAsked, 0, `seed ${seed}`)
    }
  })

test('the registry is asked soon after the only source is down, at whatever point of the transfer', async (t) => {
  let interrupted = 0
  for (let offMs = 0; offMs < 1_200; offMs += 20) {
    const c = new ImageCluster(1, 2, NONE).start()
    c.nodes[0]!.offSince = offMs
    await c.run(Math.ceil((offMs + SESSION_MS + SOURCE_POLL_INTERVAL_MS) / 1000) + 1)
    if (c.missing.length === 0) continue
    interrupted++
    t.true(c.registryAsked > 0, `off after ${offMs} ms`)
  }
  t.true(interrupted > 10)
})
