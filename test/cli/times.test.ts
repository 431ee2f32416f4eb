// Every flag and filter that takes a time reads it in the same way.
import test from 'ava'
import { pruneUntil } from '../../src/api/prune.js'
import { Filters, parseTimestamp } from '../../src/api/query.js'
import { parseAt } from '../../src/cli/backup/input.js'
import { timestamp } from '../../src/cli/container/session.js'

const NOW = Date.UTC(2026, 5, 1)
const READERS: Record<string, (text: string) => Promise<number>> = {
  '--at': async (text) => Number(await parseAt(text, NOW)) * 1000,
  '--since': async (text) => Number(timestamp(text, NOW)) * 1000,
  'a prune filter': async (text) => pruneUntil(new Filters(new Map([['until', [text]]])), NOW),
  'a parameter': async (text) => parseTimestamp(text, NOW, 'since'),
}

for (const [name, read] of Object.entries(READERS))
  test(`${name} reads dates in digits, zones and days, and refuses a day that does not exist`, async (t) => {
    t.is(await read('20260102030405'), new Date(2026, 0, 2, 3, 4, 5).getTime())
    t.is(await read('2026-01-02 03:04:05 UTC'), Date.UTC(2026, 0, 2, 3, 4, 5))
    t.is(await read('1d'), NOW - 86_400_000)
    await t.throwsAsync(read('2026-02-30'), { message: /2026-02-30/ })
  })

test('milliseconds are not taken for seconds, and --at warns of the future', async (t) => {
  for (const name of ['--at', '--since', 'a prune filter']) await t.throwsAsync(READERS[name]!('1767323045000'))
  const warnings: string[] = []
  for (const text of ['2062-01-02', '2026010203', '2026-06-01T23:59Z'])
    t.truthy(await parseAt(text, NOW, (w) => warnings.push(w)))
  t.deepEqual(warnings.join('').match(/\S+(?= is in the future)/g), ['2062-01-02', '2026010203'])
})

test('a parameter may have the month first, no day, or a zone of the United States', (t) => {
  const read = (text: string): number => parseTimestamp(text, NOW, 'since')
  for (const text of ['12/28/2026', '12/28/26', '28-Dec-26']) t.is(read(text), new Date(2026, 11, 28).getTime())
  t.is(read('2026-12'), Date.UTC(2026, 11))
  for (const text of ['2026-12-28 15:00 EST', 'Dec 28, 2026 3:00 PM EST']) t.is(read(text), Date.UTC(2026, 11, 28, 20))
  for (const text of ['backup 1', '02.01.2026', '28/12/2026']) t.throws(() => read(text), { message: /not a time/ })
})

test.serial('a bare date in a parameter is in UTC, also on a host in another time zone', (t) => {
  const { TZ } = process.env
  t.teardown(() => (TZ === undefined ? void delete process.env.TZ : void Object.assign(process.env, { TZ })))
  process.env.TZ = 'Asia/Tokyo'
  t.is(parseTimestamp('2026-01-02', NOW, 'since'), Date.UTC(2026, 0, 2))
})
