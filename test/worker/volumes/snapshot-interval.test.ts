import test from 'ava'
import { expectedRefusal } from '../../../src/common/rules/failover-loss.js'
import { groupLabels } from '../../../src/common/rules/volume-group.js'
import { checkStandbyLabels, standbyAgeMaxMs } from '../../../src/common/rules/volume-standby.js'
import { nextIntervalMs } from '../../../src/worker/volumes/standby/interval.js'

const MAX_INTERVAL = 'shoal.standby.max-interval'
const FIXED = { 'shoal.size': '9G', 'shoal.standby': '10s' }
const MANUAL = { ...FIXED, [MAX_INTERVAL]: '1m' }
const AUTOMATIC = { ...MANUAL, 'shoal.failover.max-loss': '2m' }
const HEAVY = { sinceParentMs: 40_000, durationMs: 20_000, bytes: 400e6, spareBytes: 9e9 }

test('the interval follows the last transfer, within the labels and the space', (t) => {
  for (const [what, labels, transfer, seconds] of [
    ['no standby', { [MAX_INTERVAL]: '1m' }, HEAVY, 0],
    ['no maximum', FIXED, HEAVY, 10],
    ['a full copy', MANUAL, null, 10],
    ['idle', MANUAL, { ...HEAVY, durationMs: 300, bytes: 0 }, 10],
    ['few writes on a busy host', MANUAL, { ...HEAVY, bytes: 1e6 }, 10],
    ['moderate writes', MANUAL, { ...HEAVY, durationMs: 4000 }, 20],
    ['the maximum', MANUAL, HEAVY, 60],
    ['max-loss', AUTOMATIC, HEAVY, 45],
    ['little space', MANUAL, { ...HEAVY, spareBytes: 600e6 }, 30],
    ['nearly full', MANUAL, { ...HEAVY, spareBytes: -1 }, 10],
    ['an older home', MANUAL, { ...HEAVY, spareBytes: 0 }, 10],
    ['no time', MANUAL, { ...HEAVY, sinceParentMs: 0, durationMs: 0 }, 10],
  ] as const)
    t.is(nextIntervalMs(labels, transfer), seconds * 1000, what)
})

test('a transfer that is twice as slow as the last leaves the standby able to take over, and not behind', (t) => {
  for (let share = 0.05; share < 2; share += 0.05) {
    const transfer = { ...HEAVY, durationMs: share * HEAVY.sinceParentMs }
    const ageMs = (labels: typeof MANUAL) => Math.floor(nextIntervalMs(labels, transfer) * (1 + 2 * share))
    t.is(expectedRefusal(ageMs(AUTOMATIC), 120_000), '')
    t.true(ageMs(MANUAL) <= standbyAgeMaxMs(MANUAL))
  }
})

test('a maximum interval that could have no effect is refused', (t) => {
  const check = (labels: object, value: string) => () => checkStandbyLabels({ ...labels, [MAX_INTERVAL]: value })
  for (const value of ['10s', '90s', ' 1MIN', 'none']) t.notThrows(check(AUTOMATIC, value))
  t.notThrows(check(FIXED, '1h'))
  t.throws(check(FIXED, '60'), { message: /max-interval=60: give an interval such as 1m/ })
  t.throws(check(FIXED, '9s'), { message: /give at least 10s, or lower shoal.standby$/ })
  t.throws(check(AUTOMATIC, '91s'), { message: /give at most 1m30s, or raise shoal.failover.max-loss to 2m1s$/ })
  t.throws(check({}, '1m'), { message: /add a standby/ })
})

test('a group has the maximum interval of its members', (t) => {
  t.deepEqual(groupLabels(AUTOMATIC), AUTOMATIC)
})
