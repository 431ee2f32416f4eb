// npm run soak -- runtimes [BUNDLES=200] [SEED=1]: generated bundles run by shoal-runtime, crun and runc must look alike from inside.

import { canRunContainers } from '../support/root.js'
import { soakSeed } from '../support/seed.js'
import { disagreement } from './agreement.js'
import { generated } from './bundles.js'
import { makeDir, removeDir } from './helpers.js'

const [bundles = 200, first = soakSeed()] = process.argv.slice(2).map(Number)
if (!canRunContainers) throw new Error('runtimes needs root and busybox')
const base = makeDir('agree')
let failed = 0
try {
  for (let seed = first; seed < first + bundles; seed++) {
    const r = await disagreement(base, generated(seed))
    if (!r.errors && !r.differences.length && !r.missing.length) continue
    failed++
    console.log(`bundle ${seed}: ${JSON.stringify(r)}`)
  }
} finally {
  await removeDir(base)
}
console.log(`${bundles} generated bundles, ${failed} seen differently`)
process.exit(failed === 0 ? 0 : 1)
