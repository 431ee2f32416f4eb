import test from 'ava'
import { parseUserTimeMs } from '../../src/common/user-time.js'

process.env.TZ = 'Europe/Berlin'
const NOW = Date.UTC(2026, 5, 1)
const read = (text: string): string | null => {
  const ms = parseUserTimeMs(text, NOW)
  return ms === null ? null : new Date(ms).toISOString()
}

test('the ways to write one time give that time', (t) => {
  const forms = [
    ...['2026-01-02T03:04:05Z', '2026-01-02t03:04:05z', ' 2026-01-02  03:04:05 UTC', '2026-01-02 03:04:05 gmt'],
    ...['2026-01-02T04:04:05+01:00', '2026-01-02 04:04:05 +0100 CET', '2026-01-01 22:04:05-05', '1767323045'],
    ...['2026-01-02T04:04:05', '2026/1/2 4:04:05', '20260102040405', '20260102-040405', '20260102T030405Z'],
    ...['Fri, 02 Jan 2026 03:04:05 GMT', 'Fri Jan  2 03:04:05 UTC 2026', 'January 2, 2026 04:04:05'],
    'Fri Jan 02 2026 04:04:05 GMT+0100 (Central European Standard Time)',
  ]
  for (const text of forms) t.is(read(text), '2026-01-02T03:04:05.000Z', text)
})

test('a day begins at local midnight, and durations may have days and weeks', (t) => {
  for (const text of ['2026-01-02', '20260102', '202601020000', '2026-01-02T00'])
    t.is(read(text), '2026-01-01T23:00:00.000Z', text)
  t.is(read('2026-01-02Z'), '2026-01-02T00:00:00.000Z')
  t.is(read('0001-01-01T00:00:00Z'), '0001-01-01T00:00:00.000Z')
  t.is(read('1d'), '2026-05-31T00:00:00.000Z')
  t.is(read('1w1d12h'), '2026-05-23T12:00:00.000Z')
})

test('a time that does not exist or is ambiguous is refused', (t) => {
  const texts = [
    ...['2026-02-30', '2026-02-29T00:00:00Z', '2026-13-01', '2026-00-10', '2026-01-02T25:00', '2026-01-02T03:60'],
    ...['20260230', '20260230030405', '2026-01-02T03:04:05+25:00', '2026-01-02 03:04 CST', '30 Feb 2026'],
    ...['2026-01-02_03-04', '2026-01-02 03-04', '2026-01-02-0304', '2026-01-02-03', '20260102-03'],
    ...['01/02/2026', '02.01.2026', '2026-01-02 03:04 PM', 'backup 1', 'yesterday', '-1h', '1x', ''],
  ]
  for (const text of texts) t.is(read(text), null, text)
})
