// The simulation finds a gateway that releases a streamed or a late response too early. barriers.test.ts runs the same
// faults without the bugs.
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import test from 'ava'

const BUGS = ['earlyStreamEnd', 'lateResponse', 'lateUnattendedResponse']
/** Bugs are planted while modules load, which needs a process without the bundles of the tests. */
const PROGRAM = 'build/test/simulation/cluster/run-barrier-plants.js'

test('the simulation finds a planted early release of a streamed response, and two of late ones', async (t) => {
  t.timeout(180_000)
  const { stdout } = await promisify(execFile)(process.execPath, [PROGRAM, ...BUGS])
  t.deepEqual(
    stdout.trim().split('\n'),
    BUGS.map((bug) => `${bug}: lossless`),
  )
})
