import test from 'ava'
import { testSeed } from '../../../support/seed.js'
import { runSeed, Tally } from './generator.js'
import { readKnownFaults } from './known-faults.js'

/** The seeds go on until each of these has taken effect. The soak requires that of all actions. */
const REQUIRED = ['release', 'bad release', 'replace', 'rollback', 'rollback with data', 'stack rm', 'kill']
const SEEDS_MAX = 8

test.serial(
  'under generated actions, only known faults violate a check, and the main actions take effect',
  async (t) => {
    t.timeout(900_000)
    const [tally, knownFaults] = [new Tally(), readKnownFaults()]
    const favoured = (): string[] => tally.withoutEffect.filter((name) => REQUIRED.includes(name))
    for (let i = 0; i < SEEDS_MAX && favoured().length > 0; i++) {
      const { violation, script } = await runSeed(testSeed() + i, { tally, knownFaults, favoured })
      t.is(violation && `${violation.check}: ${violation.message}`, null, script)
    }
    t.deepEqual(favoured(), [])
  },
)
