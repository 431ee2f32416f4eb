// npm run soak -- volume-simulation [SEEDS] [FIRST]: writers on volumes with homes, through failures, updates, drains and moves.

import { soakSeed } from '../../support/seed.js'
import { simulateVolumes } from './world.js'

const [count = 500, first = soakSeed()] = process.argv.slice(2).map(Number)
const totals = { seeds: count, failedSeeds: 0, moves: 0, failedMoves: 0 }
for (let seed = first; seed < first + count; seed++) {
  const { violations, moves } = await simulateVolumes(seed)
  totals.moves += moves.succeeded
  totals.failedMoves += moves.failed
  if (violations.length === 0) continue
  totals.failedSeeds++
  console.log(`seed ${seed}:\n  ${violations.slice(0, 5).join('\n  ')}`)
}
console.log(totals)
process.exit(totals.failedSeeds === 0 ? 0 : 1)
