// npm run soak -- parsers [INPUTS] [SEED]: 100,000 changed samples for each reader of foreign bytes.
import { seededRng } from '../../src/common/index.js'
import { soakSeed } from '../support/seed.js'
import { fuzzParsers } from './parsers.js'

const inputs = Number(process.argv[2] ?? 100_000)
const seed = soakSeed(process.argv[3])
console.log(`seed ${seed}`)
const alive = setInterval(() => {}, 1000)
const faults = await fuzzParsers({ inputs: () => inputs, rng: seededRng(seed), log: (line) => console.log(line) })
clearInterval(alive)
console.log(`resident memory ${Math.round(process.memoryUsage.rss() / 2 ** 20)} MB`)
for (const fault of faults.slice(0, 20)) console.log(fault)
if (faults.length > 0) throw new Error(`${faults.length} faults`)
