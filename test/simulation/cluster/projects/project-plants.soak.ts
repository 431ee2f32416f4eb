// npm run soak -- project-plants [--seed N] [--actions N] [BUG...]: whether the generated projects find each planted bug.
// A bug is found when a seed fails with it alone, and passes without it. One search serves all bugs.
// See docs/internals/project-simulation.md.
import { register } from 'node:module'
import { parseArgs } from 'node:util'
import { soakSeed } from '../../../support/seed.js'
import { PROJECT_PLANTS } from './generated/plants.js'

register('./generated/plants.js', import.meta.url)
const { readKnownFaults } = await import('./generated/findings.js')
const { runSeed, wholeNumber } = await import('./generated/seeds.js')

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { seed: { type: 'string' }, actions: { type: 'string', default: '500' } },
})
const names = positionals.length > 0 ? positionals : Object.keys(PROJECT_PLANTS)
const unknown = names.find((name) => !PROJECT_PLANTS[name])
if (unknown) throw new Error(`no bug "${unknown}": choose from ${Object.keys(PROJECT_PLANTS).join(', ')}`)
const actionsMax = wholeNumber('--actions', values.actions)!
const firstSeed = soakSeed(values.seed)
const knownFaults = readKnownFaults()

function run(seed: number, plantedBugs: readonly string[]): ReturnType<typeof runSeed> {
  Object.assign(globalThis, { plantedBugs })
  return runSeed(seed, { knownFaults })
}

const left = new Set(names)

/** Returns a bug that alone makes the seed fail, with its violation. `violation` is that of all bugs that are left. */
async function findCause(seed: number, violation: string): Promise<readonly [string, string] | null> {
  const isLikely = (name: string): number => Number(violation.startsWith(`${PROJECT_PLANTS[name]!.check}:`))
  for (const name of [...left].sort((a, b) => isLikely(b) - isLikely(a))) {
    const own = left.size === 1 ? violation : (await run(seed, [name])).violation
    if (own) return [name, own]
  }
  return null
}

let actions = 0
for (let seed = firstSeed; left.size > 0 && actions < actionsMax; seed++) {
  const { violation, actionCount } = await run(seed, [...left])
  actions += actionCount
  if (!violation) continue
  const other = (await run(seed, [])).violation
  if (other) {
    console.log(`seed ${seed} fails without a planted bug: ${other}`)
    process.exitCode = 1
    continue
  }
  const cause = await findCause(seed, violation)
  if (!cause) continue
  console.log(`${cause[0]}: found after ${actions} actions, seed ${seed} violates ${cause[1]}`)
  left.delete(cause[0])
}

for (const name of left) console.log(`${name}: not found in ${actions} actions: ${PROJECT_PLANTS[name]!.bug}`)
console.log(`${names.length - left.size} of ${names.length} planted bugs were found`)
if (left.size > 0) process.exitCode = 1
