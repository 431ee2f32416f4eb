// The fixed seeds of the project simulation (docs/internals/project-simulation.md).
import test from 'ava'
import { fixedFaults, readKnownFaults } from './generated/findings.js'
import { runSeed } from './generated/seeds.js'

/** Each seed, with a state that it has to reach. */
const SEEDS: readonly (readonly [number, string])[] = [
  [49, 'colleague: deploy'],
  [332, 'twins compared: release'],
  [1263, 'data rollback: succeeded'],
  [3471, 'action: bad setting'],
  [23218, 'power failure in state updating'],
  [8000188, 'twins compared: release'],
  [33507113, 'action: restore a backup'],
  [247289555, 'action: restore a backup'],
]
const knownFaults = readKnownFaults()

for (const [seed, state] of SEEDS)
  test.serial(`seed ${seed} meets only its known faults, and reaches "${state}"`, async (t) => {
    t.timeout(600_000)
    const { violation, met, reached } = await runSeed(seed, { knownFaults })
    if (violation)
      return t.fail(`${violation}\nTo repeat it: npm run soak -- project-simulation --seed ${seed} --trace`)
    const fixed = fixedFaults(knownFaults, seed, met)
    if (fixed.length > 0) return t.fail(fixed.join('\n'))
    t.true(reached.has(state), `it has reached only ${[...reached].join('; ')}`)
  })
