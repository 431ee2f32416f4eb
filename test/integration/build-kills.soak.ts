// npm run soak -- build-kills [ROUNDS] [SEED]: builds whose client or daemon is killed at any moment.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { seededRng } from '../../src/common/index.js'
import { soakSeed } from '../support/seed.js'
import { killBuilds } from './buildkit/kills.js'
import { lab, ok, webImage } from './support.js'

const rounds = Number(process.argv[2] ?? 200)
const seed = soakSeed(process.argv[3])
console.log(`seed ${seed}`)
const dir = mkdtempSync(join(tmpdir(), 'shoal-build-kills-'))
const l = await lab('sbk', '10.92.64', 1, 0)
try {
  const m1 = l.plan.hosts[0]!
  await ok(m1, 'tag', await webImage(l, m1), 'base:1')
  await killBuilds(l, m1, dir, { rounds, rng: seededRng(seed), log: (line) => console.log(line) })
} finally {
  await l.down()
  rmSync(dir, { recursive: true, force: true })
}
