import test from 'ava'
import { testSeed } from '../../../support/seed.js'
import { runSeed, Tally } from './generator.js'
import { readKnownFaults } from './known-faults.js'

/** The seeds go on until each action has taken effect. */
const SEEDS_MAX = 30

test.serial('under generated actions, only known faults violate a check, and each action takes effect', async (t) => {
  t.timeout(900_000)
  const [tally, knownFaults] = [new Tally(), readKnownFaults()]
  for (let i = 0; i < SEEDS_MAX && tally.withoutEffect.length > 0; i++) {
    const { violation, script } = await runSeed(testSeed() + i, { tally, knownFaults, favoured: () => tally.withoutEffect })
    t.is(violation && `${violation.check}: ${violation.message}`, null, script)
  }
  t.deepEqual(tally.withoutEffect, [])
})
