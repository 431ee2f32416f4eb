import assert from 'node:assert'
import { randomBytes } from 'node:crypto'
import test from 'ava'
import { type HistoryRecord, Segment } from '#proto'
import { LOGS, SampleStore, segmentName } from '../../../src/manager/history/index.js'
import { mergeRecords } from '../../../src/manager/history/merge.js'
import { readWeeklyPeaks } from '../../../src/manager/usage/measured-usage.js'
import { MemoryDisk } from './managers.js'

const HOUR = 3_600_000
const record = (key: string, owners: string[] = [], text = 'hush'): HistoryRecord => ({
  key,
  version: 0,
  owners,
  data: Buffer.from(text),
})

function start() {
  const clock = { ms: 500_000 * HOUR, now: (): number => clock.ms }
  const disk = new MemoryDisk()
  const name = segmentName(LOGS, clock.ms)
  const keysOnDisk = async () => (await disk.open(clock).read(name)).map((r) => r.key)
  return { clock, disk, name, keysOnDisk, store: disk.open(clock) }
}

test('files are encrypted, and the old key opens none after autolock has replaced it', async (t) => {
  const { disk, name, store, keysOnDisk } = start()
  await store.merge(name, [record('a')])
  t.false(Buffer.concat([...disk.files.values()]).includes('hush'))
  const old = disk.key
  disk.key = randomBytes(32)
  await store.stop()
  t.deepEqual(await keysOnDisk(), ['a'])
  disk.key = old
  t.deepEqual(await keysOnDisk(), [])
})

test('a segment stays for a week, and a file of a later version stays untouched', async (t) => {
  const { clock, disk, name, store } = start()
  disk.files.set('/traces-1', Buffer.of(1))
  await store.merge(name, [record('a')])
  t.false(await store.merge(`../${name}`, [record('a')]))
  for (const [hours, files] of [
    [168, 2],
    [1, 1],
  ] as const) {
    clock.ms += hours * HOUR
    await store.maintain()
    t.is(disk.files.size, files)
  }
  t.false(await store.merge(name, [record('a')]))
})

test('on a full disk records stay in memory, and are written when there is space', async (t) => {
  const { disk, name, store, keysOnDisk } = start()
  disk.free = 1000
  await store.merge(name, [record('a')])
  await store.merge(name, [record('b')])
  t.is((await store.read(name)).length, 2)
  t.is(disk.files.size, 0)
  disk.free = 2 ** 40
  await store.maintain()
  t.deepEqual(await keysOnDisk(), ['a', 'b'])
})

test('a full segment drops records of the stack and the service that have the most', (t) => {
  const text = 'x'.repeat(4000)
  const quiet = [
    record('a', ['shop', 'db'], text),
    record('b', ['bank', 'db'], text),
    record('c', ['bank', 'db'], text),
  ]
  const noisy = Array.from({ length: 1000 }, (_, i) => record(`n${i}`, i % 2 ? ['shop', 'web'] : ['ci', `s${i}`], text))
  const records = mergeRecords(LOGS, quiet, noisy)
  t.deepEqual(records.slice(0, 3), quiet)
  t.true(records.length > 60 && Segment.encode({ records }).length <= LOGS.segmentBytesMax)
  t.deepEqual(mergeRecords(LOGS, noisy, quiet), records)
})

test("samples are averaged for a day and a week, and one leader continues another's", async (t) => {
  const { clock, disk } = start()
  const startMs = clock.ms
  // Each leader ends within a segment.
  for (let leader = 0, i = 0; leader < 2; leader++) {
    const samples = new SampleStore(disk.open(clock), clock)
    for (let n = 0; n < 30; n++, clock.ms += 15_000) await samples.append(new Map([['web', [i++, null]]]))
  }
  const store = disk.open(clock)
  const samples = new SampleStore(store, clock)
  const read = async (hours: number) => (await samples.read('web', clock.ms - hours * HOUR)).samples
  t.is((await read(1)).length, 60)
  t.deepEqual(
    (await read(24)).map((s) => s.values[0]),
    Array.from({ length: 15 }, (_, i) => 4 * i + 1.5),
  )
  const week = [9.5, 29.5, 49.5].map((value, i) => ({ timeMs: startMs + i * 300_000, values: [value, null] }))
  t.deepEqual(await read(168), week)
  await samples.append(new Map())
  clock.ms += 167 * HOUR
  await store.maintain()
  t.deepEqual(await read(168), week)
  t.is(disk.files.size, 1)
})

test('the last key stays in use when Raft has stopped first', async (t) => {
  const { disk, name, store } = start()
  await store.merge(name, [record('a')])
  Object.defineProperty(disk, 'key', { get: () => assert.fail('this raft member is not running') })
  t.true(await store.merge(name, [record('b')]))
  await t.notThrowsAsync(store.stop())
})

test('a weekly peak needs samples from a week ago, and few gaps', async (t) => {
  const { clock, disk } = start()
  const samples = new SampleStore(disk.open(clock), clock)
  const count = 7 * 24 * 12
  for (let i = 0; i < count; i++, clock.ms += 300_000) {
    const ids = ['old', ...(i > 12 * 12 ? ['young'] : []), ...(i % 2 === 0 ? ['gaps'] : [])]
    await samples.append(new Map(ids.map((id) => [`largestTask/${id}`, [0, i === 500 ? 900 : 100]])))
  }
  t.deepEqual([...(await readWeeklyPeaks(samples, clock.ms))], [['old', 900]])
})
