// npm run soak -- pauses: pauses.test.ts with every case in the large cluster too.
import { spawnSync } from 'node:child_process'

const env = { ...process.env, SHOAL_ALL_PAUSES: '1' }
const { status } = spawnSync(process.execPath, ['scripts/test.mjs', 'cluster/pauses'], { env, stdio: 'inherit' })
process.exit(status ?? 1)
