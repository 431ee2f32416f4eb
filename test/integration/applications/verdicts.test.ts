// The pure parts of the applications soak, on which its verdicts depend.
import test from 'ava'
import { type ClientRequest, compareRecords, downtimeMs, forecastLoss } from './measurements.js'
import { hostsFor, parseSelection, withSetup } from './selection.js'

const APPLICATIONS = ['blog', 'wiki']

test('a named step runs with only the steps and hosts that it needs', (t) => {
  const plan = (...words: string[]): string => {
    const steps = withSetup(parseSelection(words, APPLICATIONS).steps)
    return `${steps.join(' ')} on ${hostsFor(steps).join(' ')}`
  }
  t.is(plan('rollback'), 'first protect update rollback on m1')
  t.is(plan('wiki', 'failover'), 'first protect standby failover on m1 m2 m3')
  t.is(plan('update', 'compose'), 'compose first protect update on m1 single')
})

test('without a name all are selected, and an unknown name is refused', (t) => {
  t.deepEqual(parseSelection(['first'], APPLICATIONS).applications, APPLICATIONS)
  t.deepEqual(parseSelection(['wiki'], APPLICATIONS).applications, ['wiki'])
  t.is(parseSelection(['wiki'], APPLICATIONS).steps.length, 11)
  t.throws(() => parseSelection(['shop'], APPLICATIONS), { message: /"shop" is no application \(blog, wiki\)/ })
})

test('held and failed requests count alike as downtime', (t) => {
  const read = (startMs: number, endMs: number, error?: string): ClientRequest => ({
    kind: 'read',
    startMs,
    endMs,
    ...(error && { error }),
  })
  t.is(downtimeMs([read(0, 1), read(10, 31), read(20, 31), read(30, 31)], 99), 21)
  t.is(downtimeMs([read(0, 1), read(10, 11, '503'), read(20, 21, '503'), read(30, 31)], 99), 21)
  t.is(downtimeMs([read(10, 11, '503'), { ...read(20, 21), kind: 'write' }], 99), 89)
  t.is(downtimeMs([], 99), 0)
})

test('a lost record is wrong unless it was acknowledged in the allowed period', (t) => {
  const acknowledged = new Map([1, 2, 3, 4].map((record) => [record, record * 10]))
  t.deepEqual(compareRecords(acknowledged, [2, 2, 5], { fromMs: 25, toMs: 35 }), {
    lost: [1, 3, 4],
    wronglyLost: [1, 4],
    duplicates: [2],
  })
  t.deepEqual(compareRecords(acknowledged, [1, 2, 4]).wronglyLost, [3])
})

test('a failover may lose records within the bound of its forecast, and none if that is lossless', (t) => {
  const acknowledged = new Map([30, 50, 99, 120].map((second) => [second, second * 1000]))
  const wronglyLost = (impact: Parameters<typeof forecastLoss>[0]): readonly number[] =>
    compareRecords(acknowledged, [], forecastLoss(impact, { fromMs: 100_000, toMs: 101_000 })).wronglyLost
  t.deepEqual(wronglyLost({ MaxLossSeconds: 60 }), [30, 120])
  t.deepEqual(wronglyLost({ MaxLossSeconds: 60, Lossless: true }), [30, 50, 99, 120])
})
