// npm run soak -- build-files [COUNT] [SEED]: 100,000 random build files; each is a plan, or refused with its lines.
import { seededRng } from '../../../src/common/index.js'
import { soakSeed } from '../../support/seed.js'
import { faultWith } from './any-text.js'
import { randomFile } from './random-file.js'

const count = Number(process.argv[2] ?? 100_000)
const seed = soakSeed(process.argv[3])
const rng = seededRng(seed)
const begun = performance.now()
let planned = 0
let slowestMs = 0
for (let i = 0; i < count; i++) {
  const text = randomFile(rng)
  const at = performance.now()
  const { fault, isPlanned } = await faultWith({ name: 'Dockerfile', text })
  slowestMs = Math.max(slowestMs, performance.now() - at)
  if (fault !== '') throw new Error(`seed ${seed}, file ${i}: ${fault}: ${JSON.stringify(text)}`)
  if (isPlanned) planned++
}
console.log(
  `seed ${seed}: ${planned} of ${count} files had a plan; ${((performance.now() - begun) / 1000).toFixed(0)} s, the slowest ${slowestMs.toFixed(0)} ms`,
)
