// npm run soak -- project-plants [--seed N] [--actions N] [BUG...]: whether the generated projects find each planted bug.
// A bug is found when a seed fails with it, and passes without it. See docs/internals/project-simulation.md.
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

/** Runs seeds until the first alarm that the bug causes. Returns whether there was one. */
async function search(name: string): Promise<boolean> {
  let actions = 0
  for (let seed = firstSeed; actions < actionsMax; seed++) {
    const { violation, actionCount } = await run(seed, [name])
    actions += actionCount
    if (!violation) continue
    const other = (await run(seed, [])).violation
    if (!other) {
      console.log(`${name}: found after ${actions} actions, seed ${seed} violates ${violation}`)
      return true
    }
    console.log(`seed ${seed} fails without a planted bug: ${other}`)
    process.exitCode = 1
  }
  console.log(`${name}: not found in ${actions} actions: ${PROJECT_PLANTS[name]!.bug}`)
  return false
}

let foundCount = 0
for (const name of names) if (await search(name)) foundCount++
console.log(`${foundCount} of ${names.length} planted bugs were found`)
if (foundCount < names.length) process.exitCode = 1
