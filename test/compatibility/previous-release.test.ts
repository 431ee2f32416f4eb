import test from 'ava'
import { runScripts, SCRIPTS } from './operator-scripts.js'
import { acceptedDifferences, compareWithRecording, recordedSteps } from './script-recordings.js'

/** The others run in `npm run soak -- previous-release`. */
const SAMPLE = ['deploy', 'stack-rollback', 'volume-homes', 'volume-sharing']

test("a sample of operators' scripts gives the results of the previous release", async (t) => {
  t.timeout(600_000)
  const results = await runScripts({ name: 'prevtest', subnet: '10.71.2', checkout: '.', scripts: SAMPLE })
  t.is(results.length, SAMPLE.length)
  t.deepEqual(compareWithRecording(results), [])
})

test('every script is recorded, and every accepted difference names a recorded step', (t) => {
  t.deepEqual(
    SCRIPTS.filter((script) => recordedSteps(script).length === 0),
    [],
    'run npm run soak -- previous-release --record',
  )
  const steps = SCRIPTS.flatMap((script) => recordedSteps(script).map(({ name }) => `${script}/${name}: `))
  t.deepEqual(
    acceptedDifferences().filter((line) => !steps.some((step) => line.startsWith(step))),
    [],
  )
})
