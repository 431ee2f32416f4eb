// The expected failures. After a fix, turn the scenario into a test of variants.test.ts.
import test from 'ava'
import { knownFaultOf, readKnownFaults } from './known-faults.js'
import { runScenario } from './run.js'

const knownFaults = readKnownFaults()

if (knownFaults.length === 0) test('no fault is known', (t) => t.pass())

for (const { name, title, scenario } of knownFaults)
  test.serial(`expected to fail: ${title}`, async (t) => {
    const { violation, commands } = await runScenario(scenario)
    if (!violation) return t.fail(`${name} passes: it is no longer a known fault`)
    t.is(knownFaultOf(knownFaults, violation, commands)?.name, name, `${violation.check}: ${violation.message}`)
  })
