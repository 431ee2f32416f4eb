// npm run soak -- release-matrix [--seeds N] [--seed FIRST] [--cells] [--trace] [LAYOUT|KIND...]
// See docs/internals/project-simulation.md.
import { parseArgs } from 'node:util'
import { soakSeed } from '../../../support/seed.js'
import { wholeNumber } from './generated/seeds.js'
import { drawPlan, KINDS, LAYOUTS, type Plan, plainPlan } from './matrix/plan.js'
import { runPlan } from './matrix/run.js'

const DEFAULT_SEEDS = 500

const { values, positionals: words } = parseArgs({
  allowPositionals: true,
  options: {
    seeds: { type: 'string' },
    seed: { type: 'string' },
    cells: { type: 'boolean' },
    trace: { type: 'boolean' },
  },
})
const known: readonly string[] = [...LAYOUTS, ...KINDS]
const unknown = words.find((word) => !known.includes(word))
if (unknown) throw new Error(`no layout or kind of release "${unknown}": choose from ${known.join(', ')}`)
if (values.cells && (values.seed || values.seeds))
  throw new Error('--cells runs each cell once: remove --seed and --seeds')

/** Returns those that the arguments name, or else all. */
function chosen<T extends string>(all: readonly T[]): readonly T[] {
  const named = all.filter((name) => words.includes(name))
  return named.length > 0 ? named : all
}

function* plans(): Iterable<readonly [string, Plan]> {
  if (values.cells) {
    for (const layout of chosen(LAYOUTS))
      for (const kind of chosen(KINDS)) yield [`${layout} ${kind}`, plainPlan(layout, [kind])]
    return
  }
  const first = soakSeed(values.seed)
  const count = wholeNumber('--seeds', values.seeds) ?? (values.seed ? 1 : DEFAULT_SEEDS)
  for (let seed = first; seed < first + count; seed++)
    yield [`seed ${seed}`, drawPlan(seed, chosen(LAYOUTS), chosen(KINDS))]
}

let runs = 0
let failures = 0
for (const [name, plan] of plans()) {
  if (values.trace) console.log(JSON.stringify(plan))
  const violation = await runPlan(plan, values.trace ? console.log : undefined)
  runs++
  if (!violation) continue
  failures++
  console.log(`${name} violates ${violation.split('\n')[0]}`)
}
const { user, system } = process.cpuUsage()
console.log(`${failures} of ${runs} runs failed, in ${((user + system) / 1e6).toFixed(0)} CPU seconds`)
process.exitCode = failures > 0 ? 1 : 0
