// The labels `shoal.schedule` and `shoal.max-concurrent`, and the warning about a volume's changed options.
import test from 'ava'
import { Overlap, type ServiceSpec } from '#proto'
import { serviceSpecFrom } from '../../src/api/convert/service.js'
import type { ServiceSpecBody } from '../../src/api/convert/service-json.js'
import { withLabelSettings } from '../../src/api/convert/service-labels.js'
import { volumeWarnings } from '../../src/api/convert/service-volumes.js'

const job = (Labels: Record<string, string>, more: ServiceSpecBody = {}): ServiceSpec =>
  serviceSpecFrom(
    { Name: 'j', Labels, Mode: { ReplicatedJob: {} }, TaskTemplate: { ContainerSpec: { Image: 'a' } }, ...more },
    '',
  )
const NIGHTLY = { 'shoal.schedule': '0 3 * * *' }

test('labels of the service or of its containers set the schedule', (t) => {
  const labels = {
    ...NIGHTLY,
    'shoal.schedule.zone': 'Europe/Berlin',
    'shoal.schedule.catch-up': '2h',
    'shoal.schedule.overlap': 'wait',
  }
  const expected = { cron: '0 3 * * *', timeZone: 'Europe/Berlin', catchUp: 7200e9, overlap: Overlap.OVERLAP_WAIT }
  t.deepEqual(withLabelSettings(job(labels), null).schedule, expected)
  const onContainers = job({}, { TaskTemplate: { ContainerSpec: { Image: 'a', Labels: labels } } })
  t.deepEqual(withLabelSettings(onContainers, null).schedule, expected)
  t.is(withLabelSettings(job({ 'shoal.max-concurrent': '3' }), null).mode?.replicatedJob?.maxConcurrent, 3)
})

test('the time zone has two names, which must agree', (t) => {
  const labels = { ...NIGHTLY, 'shoal.schedule.timezone': 'Asia/Tokyo' }
  t.is(withLabelSettings(job(labels), null).schedule?.timeZone, 'Asia/Tokyo')
  t.throws(() => withLabelSettings(job({ ...labels, 'shoal.schedule.zone': 'UTC' }), null), { message: /differs from/ })
})

test('the schedule follows its label, whether or not a client sends the stored schedule back', (t) => {
  const old = withLabelSettings(job(NIGHTLY), null)
  for (const sent of [{}, { Schedule: { Cron: '0 3 * * *' } }]) {
    t.is(withLabelSettings(job({ 'shoal.schedule': '0 4 * * *' }, sent), old).schedule?.cron, '0 4 * * *')
    t.is(withLabelSettings(job({}, sent), old).schedule?.cron, '', 'removed with its label')
  }
  t.throws(() => withLabelSettings(job(NIGHTLY, { Schedule: { Cron: '* * * * *' } }), old), {
    message: /change or remove the label/,
  })
  t.is(withLabelSettings(job({}), job({}, { Schedule: { Cron: '0 3 * * *' } })).schedule, null, 'set by flag: kept')
})

test('a wrong label is refused', (t) => {
  const cases: readonly [Record<string, string>, RegExp][] = [
    [{ 'shoal.schedule': ' ' }, /missing or empty/],
    [{ 'shoal.schedule.zone': 'UTC' }, /^label shoal\.schedule: it is missing/],
    [{ ...NIGHTLY, 'shoal.schedule.tz': 'UTC' }, /^label shoal\.schedule\.tz: it is not known/],
    [{ ...NIGHTLY, 'shoal.schedule.catch-up': 'soon' }, /"soon" is not a duration/],
    [{ ...NIGHTLY, 'shoal.schedule.overlap': 'never' }, /never/],
    [{ 'shoal.max-concurrent': '0' }, /1 or more/],
  ]
  for (const [labels, message] of cases) t.throws(() => withLabelSettings(job(labels), null), { message })
})

test('a label that only begins like shoal.schedule is no schedule', (t) => {
  t.is(withLabelSettings(job({ 'shoal.scheduled-by': 'me' }), null).schedule, null)
})

test('labels that an earlier version has stored do not block an update, until they are changed', (t) => {
  const replicated = { Mode: { Replicated: { Replicas: 1 } } }
  for (const old of [
    job({ 'shoal.schedule.owner': 'me' }),
    job(NIGHTLY, replicated),
    job({ 'shoal.max-concurrent': 'x' }),
  ])
    t.is(withLabelSettings(old, old).schedule, null)
  t.throws(() => withLabelSettings(job({ 'shoal.max-concurrent': 'y' }), job({ 'shoal.max-concurrent': 'x' })))
})

test('an update that changes the options of a volume gets a warning', (t) => {
  const mounting = (Source: string, o: string): ServiceSpec => {
    const Mounts = [{ Type: 'volume', Source, Target: '/d', VolumeOptions: { DriverConfig: { Options: { o } } } }]
    return job({}, { TaskTemplate: { ContainerSpec: { Image: 'a', Mounts } } })
  }
  t.regex(volumeWarnings(mounting('v', 'b'), mounting('v', 'a')).join(), /^volume v: nodes that already have it/)
  t.deepEqual(volumeWarnings(mounting('v', 'a'), mounting('v', 'a')), [])
  t.deepEqual(volumeWarnings(mounting('w', 'b'), mounting('v', 'a')), [])
})
