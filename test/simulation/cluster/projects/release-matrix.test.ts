// A sample of the release matrix, with each layout and each kind of release (docs/internals/project-simulation.md).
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
