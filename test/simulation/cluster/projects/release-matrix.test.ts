// A sample of the release matrix, with each layout and each kind of release (docs/internals/project-simulation.md).
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import test from 'ava'
import { type Plan, plainPlan } from './matrix/plan.js'
import { runPlan } from './matrix/run.js'

const PLANS: readonly Plan[] = [
  { ...plainPlan('one', ['loopback', 'page-removed']), extras: ['health-check', 'worker'] },
  { ...plainPlan('two', ['all-500', 'slow-good']), extras: ['database'] },
  { ...plainPlan('uploads', ['good', 'silent']), gatewayDelayMs: 700 },
  plainPlan('sized', ['post-500']),
  {
    ...plainPlan('proxy'),
    hosts: ['m1', 'm2', 'm3'],
    releases: [
      { kind: 'page-500', leaderChange: { cause: 'transfer', afterMs: 5000 } },
      { kind: 'exits' },
      { kind: 'page-hangs' },
    ],
  },
]

for (const plan of PLANS)
  test.serial(
    `in the layout ${plan.layout}, visitors are served through ${plan.releases.map(({ kind }) => kind).join(', ')}`,
    async (t) => {
      t.timeout(300_000)
      t.is(await runPlan(plan), '')
    },
  )

/** Bugs are planted while modules load, which needs a process without the bundles of the tests. */
const PLANTS_PROGRAM = 'build/test/simulation/cluster/projects/release-matrix-plants.soak.js'

test.serial('the matrix finds a planted bug in the pages, in the order of tasks, and in the waits', async (t) => {
  t.timeout(300_000)
  const bugs = ['onlyRoot', 'earlyVisitors', 'endlessStart']
  const { stdout } = await promisify(execFile)(process.execPath, [PLANTS_PROGRAM, ...bugs])
  t.deepEqual(stdout.match(/^\w+(?=: found by )/gm), bugs)
})
