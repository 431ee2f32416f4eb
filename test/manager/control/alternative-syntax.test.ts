import test from 'ava'
import { ResourceRequirements, Resources, Schedule, type ServiceSpec } from '#proto'
import { parseAutoscale } from '../../../src/common/rules/autoscale.js'
import { nextDue } from '../../../src/manager/objects/index.js'
import { strategyOf } from '../../../src/manager/placement/placement-labels.js'
import { ControlLab, named, spec } from './lab.js'

function labelled(name: string, labels: Record<string, string>): ServiceSpec {
  const base = spec({ annotations: named(name, labels) })
  const resources = ResourceRequirements.create({ reservations: Resources.create({ nanoCpus: 5e8 }) })
  return { ...base, task: { ...base.task!, resources } }
}

test('a step from a number runs to the end of its field', (t) => {
  const next = (cron: string, after: string): string =>
    new Date(nextDue(Schedule.create({ cron }), Date.parse(`${after}Z`))!).toISOString().slice(0, 16)
  t.is(next('0/15 * * * *', '2026-03-02T10:31'), '2026-03-02T10:45')
  t.is(next('5/15 * * * *', '2026-03-02T10:51'), '2026-03-02T11:05')
  t.is(next('0 1,20/3 * * *', '2026-03-02T20:01'), '2026-03-02T23:00')
  t.is(next('0 0 1/10 2/5 *', '2026-07-22T00:00'), '2026-07-31T00:00')
  t.is(next('10-30/10 * * * *', '2026-03-02T10:31'), '2026-03-02T11:10')
  t.throws(() => next('60/5 * * * *', '2026-03-02T10:31'), { message: /^schedule "60\/5 / })
})

test('an autoscaling policy may have spaces for commas, and a strategy capital letters', async (t) => {
  t.deepEqual(parseAutoscale(' min=2 max=3 , cpu=60 '), { min: 2, max: 3, cpuPercent: 60 })
  t.is(strategyOf(labelled('web', { 'shoal.placement': 'Spread' })), 'spread')
  const lab = await ControlLab.create()
  const unreserved = spec({ annotations: named('web', { 'shoal.placement': 'Binpack' }) })
  await t.throwsAsync(lab.service(unreserved), { message: /needs a reservation/ })
})
