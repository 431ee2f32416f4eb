import test from 'ava'
import { simulateVolumes } from './world.js'

test.serial(
  'through failures, updates, drains and moves no acknowledged number is lost, and there is one writer',
  async (t) => {
    t.timeout(240_000)
    const totals = { succeeded: 0, failed: 0 }
    for (let seed = 1; seed <= 8; seed++) {
      const { violations, moves } = await simulateVolumes(seed)
      t.deepEqual(violations, [], `npm run soak -- volume-simulation 1 ${seed}`)
      totals.succeeded += moves.succeeded
      totals.failed += moves.failed
    }
    t.true(totals.succeeded > 20 && totals.failed > 3, JSON.stringify(totals))
  },
)

test.serial('without homes, the same checks find lost numbers and second writers', async (t) => {
  t.timeout(240_000)
  const found: string[] = []
  for (let seed = 1; seed <= 4; seed++) found.push(...(await simulateVolumes(seed, false)).violations)
  t.regex(found.join('\n'), /lacks acknowledged numbers/)
  t.regex(found.join('\n'), /has two writers/)
})
