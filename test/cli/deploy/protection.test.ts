// What `shoal deploy` makes of compose.shoal.yaml: labels, conversions and the forecast.
import test from 'ava'
import { forecastLines } from '../../../src/cli/deploy/forecast.js'
import { planLines } from '../../../src/cli/deploy/plan-lines.js'
import { checkedProtectionLabels, withProtection } from '../../../src/cli/deploy/protection.js'
import type { FailureForecast, Outcome } from '../../../src/common/api/forecast.js'
import type { PlanJson } from '../../../src/common/api/project-plan.js'
import { projectOf } from '../../compose/support.js'

const projectWith = (labels: string, settings = '') =>
  projectOf(`services: { app: { image: a, volumes: ['db:/db', 'cache:/cache'], ${settings} } }
volumes: { db: { labels: { shoal.group: data } }, cache: {} }
x-shoal: { volume_labels: { ${labels} } }`)

test('the labels go to the volumes of the group, without those that wait for hosts', (t) => {
  const { volumes } = withProtection(projectWith('shoal.size: 2G, shoal.standby: 10s'), ['shoal.standby'])
  t.deepEqual([volumes.db!.labels, volumes.cache!.labels], [{ 'shoal.group': 'data', 'shoal.size': '2G' }, undefined])
})

test('a mistake in the labels is refused with its line', (t) => {
  for (const [labels, message] of [
    ['shoal.backups: daily', /compose.yaml:3.*did you mean.*shoal.backup/],
    ['shoal.standby: 10s', /compose.yaml:3.*add a size/],
    ['shoal.size: big', /compose.yaml:3.*give a size/],
  ] as const)
    t.throws(() => checkedProtectionLabels(projectWith(labels)), { message })
})

test('the forecast has only this stack, and names each result and cause once', (t) => {
  const failure = (Hostname: string, Outcome: Outcome): FailureForecast => {
    const impact = { Outcome, DowntimeSeconds: 0, MaxLossSeconds: 0 }
    const Reasons = [{ Kind: 'volume', Cause: 'no standby', Remedy: 'add one' } as const]
    const Stacks = ['other', 'p'].map((Name) => {
      const Services = ['db', 'web'].map((service) => ({ ...impact, Name: `${Name}_${service}`, Reasons }))
      return { ...impact, Name, Type: 'stack', Services } as const
    })
    return { Nodes: [{ ID: Hostname, Hostname }], Survives: false, KeepsQuorum: true, Reasons: [], Stacks }
  }
  const Failures = [failure('m1', 'needs an operator'), failure('m2', 'keeps serving'), failure('m3', 'keeps serving')]
  t.deepEqual(forecastLines({ Survives: false, Failures }, 'p'), [
    'If m1 fails: stack p needs an operator',
    '  p_db, p_web: no standby',
    '    remedy: add one',
    'If one of m2, m3 fails: stack p keeps serving',
  ])
})

test('the plan has the downtime of a conversion, and the restart that new labels cause', (t) => {
  const Conversions = [{ Name: 'g', Message: 'g on m1', DataBytes: 1e9 }]
  const lines = (Restart: PlanJson['Restart']): string =>
    planLines({
      Takeover: null,
      Paths: [],
      Kept: [],
      Imports: [],
      CreatedStopped: [],
      Started: [],
      Restart,
      Conversions,
    } as unknown as PlanJson).join()
  t.regex(lines(null), /^Convert g on m1,.*1GB is copied.*stop for about 4s/)
  t.regex(
    lines({ Services: ['p_app'], Labels: ['shoal.failover.max-loss'] }),
    /^Restart p_app to apply shoal.failover.max-loss,.*stops once.*,Convert/,
  )
})
