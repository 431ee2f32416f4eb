// npm run soak -- write-failures: write-failures.test.ts with every write.
import { spawnSync } from 'node:child_process'

const env = { ...process.env, SHOAL_ALL_WRITES: '1' }
const { status } = spawnSync(process.execPath, ['scripts/test.mjs', 'node/write-failures'], { env, stdio: 'inherit' })
process.exit(status ?? 1)
