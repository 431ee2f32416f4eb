import test from 'ava'
import { runScripts, SCRIPTS } from './operator-scripts.js'
import { acceptedDifferences, compareWithRecordings, RELEASES, recordedSteps } from './script-recordings.js'

/** The others run in `npm run soak -- previous-release`. */
const SAMPLE = ['deploy', 'stack-rollback', 'volume-homes', 'volume-sharing']

test("a sample of operators' scripts gives the results of the recorded releases", async (t) => {
  t.timeout(600_000)
  const results = await runScripts({ name: 'prevtest', subnet: '10.71.2', checkout: '.', scripts: SAMPLE })
  t.is(results.length, SAMPLE.length)
  t.deepEqual(compareWithRecordings(results), [])
})

test('every script is recorded', (t) => {
  t.deepEqual(
    SCRIPTS.filter((script) => recordedSteps(RELEASES.at(-1)!, script).length === 0),
    [],
    'run npm run soak -- previous-release --record',
  )
})

test('every accepted difference names a recorded step', (t) => {
  for (const version of RELEASES) {
    const steps = SCRIPTS.flatMap((script) => recordedSteps(version, script).map(({ name }) => `${script}/${name}: `))
    t.deepEqual(
      acceptedDifferences(version).filter((line) => !steps.some((step) => line.startsWith(step))),
      [],
    )
  }
})
