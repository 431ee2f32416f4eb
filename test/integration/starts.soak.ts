// npm run soak -- starts [KILLS] [SEED]: the daemon is killed at random moments, also while it starts, and must come back each time.

import { soakSeed } from '../support/seed.js'
import { killAmongStarts, summary } from './starts.js'
import { type LabHost, lab } from './support.js'

const kills = Number(process.argv[2] ?? 200)
const seed = soakSeed(process.argv[3])
console.log(`seed ${seed}`)
const l = await lab('sstart', '10.92.45', 1, 0)
try {
  const log = (line: string): void => console.log(line)
  log(summary(await killAmongStarts(l, l.plan.hosts[0] as LabHost, { kills, seed, log, startMs: 10_000 })))
} finally {
  await l.down()
}
