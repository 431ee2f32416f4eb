// Runs the manual: every command of docs/manual/ and docs/reference/ that a lab can take, in the order of the pages, on one cluster.
import { join } from 'node:path'
import test from 'ava'
import { clock } from '../integration/support.js'
import { presetElectionTimeout, TEST_TIMEOUTS } from '../support/timeouts.js'
import { ManualLab } from './manual-lab.js'
import { manualPages } from './pages.js'

/** ci.test.ts, deploy.test.ts and recover.test.ts run these, on labs of their own. */
const OWN_LAB = ['docs/manual/ci.md', 'docs/manual/deploy.md', 'docs/manual/backups.md', 'docs/manual/recover.md']

let lab: ManualLab | undefined
test.before(async () => {
  lab = await ManualLab.up()
  // The manual's output names m1 as the leader.
  for (const host of lab.lab.plan.hosts) await presetElectionTimeout(join(host.dataRoot, 'swarm'), TEST_TIMEOUTS)
})
test.after.always(() => lab?.down())

test('each command of the manual does what the manual says', async (t) => {
  t.timeout(900_000)
  const wrong: string[] = []
  let steps = 0
  for (const page of manualPages().filter((p) => !OWN_LAB.includes(p))) {
    const begun = clock.monotonic()
    const { count, slow, faults } = await lab!.runPage(page)
    t.log(`${page}: ${count} steps in ${((clock.monotonic() - begun) / 1000).toFixed(1)} s`, ...slow)
    wrong.push(...faults)
    steps += count
  }
  t.deepEqual(wrong, [])
  t.true(steps > 50, `${steps} steps`)
})
