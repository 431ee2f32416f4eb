import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import test from 'ava'
import { testSeed } from '../support/seed.js'
import { FAULT_KINDS, type FaultKind, PLANTS } from './plan.js'
import { simulate } from './world.js'

/** From 1 on. */
const FIXED_SEEDS = 10
/** From a first one that follows from `testSeed`. `npm run soak -- sim` runs more. */
const NEW_SEEDS = 10
const STEPS = 10_000
const DETERMINISM_SEEDS = 5
/** Seeds that once found a bug, in the member or in the simulated world. */
const REGRESSIONS: readonly number[] = [77, 85, 1258152429]
/** The same of the soak: more steps, and members by the seed. */
const SOAK_STEPS = 20_000
const SOAK_REGRESSIONS: readonly (readonly [seed: number, members: number])[] = [
  [110, 7],
  [274, 5],
  [513, 3],
  [529, 5],
  [600, 3],
  [915, 3],
  [1126, 5],
  [1241, 7],
  [1260, 3],
  [1587, 3],
  [2313, 3],
  [2880, 3],
  [3171, 3],
  [8976, 3],
]

// All seeds run in this process, since each further one would have to warm up the JIT compiler again.
test.serial(`${FIXED_SEEDS + NEW_SEEDS} clusters under half of all faults keep every invariant`, async (t) => {
  t.timeout(30 * 60_000)
  const drawn = 1_000_000 + testSeed()
  t.log(`seeds 1 to ${FIXED_SEEDS}, and ${NEW_SEEDS} from ${drawn} on`)
  for (const [first, count] of [
    [1, FIXED_SEEDS],
    [drawn, NEW_SEEDS],
  ] as const)
    for (let seed = first; seed < first + count; seed++)
      await t.notThrowsAsync(simulate({ seed, steps: STEPS }), `npm run sim -- --seed ${seed} --steps ${STEPS} --trace`)
})

test.serial('npm run sim runs a range of seeds', async (t) => {
  const cli = fileURLToPath(new URL('./cli.js', import.meta.url))
  const { stdout } = await promisify(execFile)(process.execPath, [cli, '--runs', '2', '--steps', '200'])
  t.regex(stdout, /^2 of 2 seeds clean/)
})

test.serial('seeds that once found a bug are clean', async (t) => {
  t.timeout(10 * 60_000)
  for (const seed of REGRESSIONS)
    await t.notThrowsAsync(simulate({ seed, steps: STEPS }), `npm run sim -- --seed ${seed} --steps ${STEPS} --trace`)
  for (const [seed, members] of SOAK_REGRESSIONS)
    await t.notThrowsAsync(
      simulate({ seed, steps: SOAK_STEPS, members }),
      `npm run sim -- --seed ${seed} --steps ${SOAK_STEPS} --members ${members} --trace`,
    )
})

test.serial('the same seed gives the same run', async (t) => {
  t.timeout(240_000)
  const all: readonly FaultKind[] = FAULT_KINDS
  const hashes = new Set<number>()
  for (let seed = 77; seed < 77 + DETERMINISM_SEEDS; seed++) {
    const first = await simulate({ seed, steps: 3000, faults: all })
    t.deepEqual(await simulate({ seed, steps: 3000, faults: all }), first)
    hashes.add(first.hash)
  }
  t.is(hashes.size, DETERMINISM_SEEDS, 'and another seed another')
})

/** Those that make each planted bug matter. */
const FAULTS_FOR_PLANTS: readonly FaultKind[] = ['drop', 'crash', 'partition', 'pause', 'late', 'transfer']

for (const plant of PLANTS)
  test.serial(`a planted bug is found: ${plant}`, async (t) => {
    t.timeout(10 * 60_000)
    for (let seed = 1; seed <= 40; seed++)
      try {
        await simulate({ seed, steps: 4000, plant, faults: FAULTS_FOR_PLANTS })
      } catch (e) {
        t.log(`seed ${seed}: ${(e as Error).name} ${(e as Error).message.slice(0, 150)}`)
        t.pass()
        return
      }
    t.fail('no seed found it')
  })
