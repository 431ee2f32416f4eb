// The checks of the operations soak, on small examples. Times are in seconds here.
import test from 'ava'
import { checkOutages, checkResolved, type Received } from './alert-checks.js'
import { checkCommandsEnd } from './command-checks.js'
import { checkBackups, checkNewestBackup, checkReads, checkRestores, checkSingleWriter } from './data-checks.js'
import type { Interval, Listing, Notification, Read, Restore, RestoredBackup, Write } from './observations.js'
import { md5, parseContents, payload } from './payload.js'

const during = (fromS: number, toS = fromS + 1): Interval => ({ beganMs: fromS * 1000, endedMs: toS * 1000 })

/** The write with ID N begins at second 10 × N. */
const write = (id: number, fields: Partial<Write> = {}): Write => ({
  volume: 'db',
  endpoint: 'a',
  id,
  isAcknowledged: true,
  reply: '',
  serial: '',
  ...during(10 * id),
  ...fields,
})
const read = (atS: number, ids: number[], damaged: number[] = []): Read => ({
  volume: 'db',
  ids,
  damaged,
  ...during(atS),
})
const restore = (interval: Interval, ids: number[]): Restore => ({ volume: 'db', ids, hasSucceeded: true, ...interval })
const writes = [1, 2, 3, 4, 5].map((id) => write(id))

test('a read has to have the writes that were acknowledged before it began, with their content', (t) => {
  const found = (r: Read, all = writes): string =>
    checkReads({ writes: all, restores: [], reads: [r] })[0]?.message ?? ''
  t.is(found(read(30, [1, 2])), '')
  t.is(found(read(30, [1, 2, 3])), '')
  t.regex(found(read(35, [1, 3])), /^db lacks 1 acknowledged writes \(2\)/)
  t.regex(found(read(35, [1, 2, 3], [3])), /wrong content in 3/)
  t.is(found(read(35, []), [write(1, { isAcknowledged: false }), write(2, { volume: 'files' })]), '')
})

test('a restore excuses only the writes before its end that its backup does not have', (t) => {
  const count = (r: Read): number => checkReads({ writes, restores: [restore(during(25, 35), [1])], reads: [r] }).length
  t.deepEqual([read(60, [1, 4, 5]), read(33, [1])].map(count), [0, 0])
  t.deepEqual([read(60, [4, 5]), read(60, [1, 5]), read(22, [1])].map(count), [1, 1, 1])
})

test('after a successful restore the volume is as in the backup, until the next restore', (t) => {
  const first = restore(during(25, 35), [1])
  const count = (r: Read, restores = [first]): number => checkRestores({ writes, restores, reads: [r] }).length
  t.deepEqual(
    [read(45, [1, 4]), read(45, [1, 2, 4]), read(45, [4])].map((r) => count(r)),
    [0, 1, 1],
  )
  t.is(count(read(45, [1, 2, 4]), [{ ...first, hasSucceeded: false }]), 0)
  t.is(count(read(60, [1, 2]), [first, restore(during(52, 55), [1, 2])]), 0)
})

test('a backup has to restore to the state of one moment, not older than its listed time', (t) => {
  const found = (createdS: number, result: RestoredBackup['result']): string => {
    const backups = [{ volume: 'db', id: 'b', createdMs: createdS * 1000, result } as const]
    return checkBackups({ writes, restores: [], backups })[0]?.message ?? ''
  }
  t.is(found(25, { ids: [1, 2, 3], damaged: [] }), '')
  t.regex(found(25, { ids: [1, 2, 4], damaged: [] }), /lacks 1 acknowledged writes \(3\)/)
  t.regex(found(25, { ids: [1], damaged: [] }), /lacks 1 acknowledged writes \(2\)/)
  t.regex(found(25, { error: 'no such file' }), /cannot be restored: no such file/)
})

test('the newest backup may only give way to a newer one', (t) => {
  const listing = (atS: number, ...times: number[]): Listing => ({
    volume: 'db',
    backups: times.map((createdMs) => ({ id: String(createdMs), createdMs })),
    ...during(atS, atS + 5),
  })
  const count = (second: Listing): number => checkNewestBackup([listing(10, 1, 2), second]).length
  t.deepEqual([listing(20, 2), listing(20, 3), listing(12, 1)].map(count), [0, 0, 0])
  t.deepEqual([listing(20, 1), listing(20)].map(count), [1, 1])
  t.deepEqual(checkNewestBackup([listing(10, 1, 2), listing(20, 1)], new Set(['2'])), [])
})

test('a container that writes again after another one is a second writer', (t) => {
  const count = (containers: string): number =>
    checkSingleWriter(
      'db',
      [...containers].map((container, atMs) => ({ container, atMs })),
    ).length
  t.deepEqual(['', 'aabbc', 'aaba', 'abcb'].map(count), [0, 0, 1, 1])
})

test('a command has two minutes from its start, or from the end of the last fault', (t) => {
  const count = (command: Interval, ...faults: Interval[]): number =>
    checkCommandsEnd(
      { commands: [{ line: 'c', ...command }], faults: faults.map((f) => ({ name: 'f', ...f })) },
      300_000,
    ).length
  t.deepEqual([count(during(0, 119)), count(during(0, 121)), count(during(0, Infinity))], [0, 1, 1])
  t.is(count(during(0, Infinity), during(50, 200)), 0)
  t.is(count(during(0, Infinity), during(50, Infinity)), 0)
  t.is(count(during(0, 130), during(140, 200)), 1)
})

const alert = (atS: number, status: Notification['status'], kind = 'node_down'): Notification => ({
  atMs: atS * 1000,
  id: kind,
  kind,
  status,
})

test('an outage of a minute needs an alert about availability in time, or a heartbeat that stops', (t) => {
  const heartbeatsMs = [0, 60, 120, 180, 240, 300, 360].map((s) => s * 1000)
  const failing = (lastId: number): Write[] =>
    Array.from({ length: 30 }, (_, id) => write(id, { isAcknowledged: id < 10 || id > lastId }))
  const count = (received: Partial<Received>, all = failing(17), faults: Interval[] = []): number => {
    const observations = { writes: all, faults: faults.map((fault) => ({ name: 'dead receiver', ...fault })) }
    return checkOutages(observations, { notifications: [], heartbeatsMs, ...received }, 400_000).length
  }
  t.deepEqual([count({}), count({}, failing(15)), count({}, failing(30))], [1, 0, 1])
  t.is(
    count(
      {},
      failing(17).flatMap((w) => [w, { ...w, endpoint: 'b', isAcknowledged: true }]),
    ),
    1,
  )
  t.is(count({ notifications: [alert(140, 'firing')] }), 0)
  t.is(count({ notifications: [alert(20, 'firing'), alert(150, 'resolved')] }), 0)
  t.is(count({ notifications: [alert(20, 'firing'), alert(90, 'resolved')] }), 1)
  t.is(count({ notifications: [alert(140, 'firing', 'backup_failed')] }), 1)
  t.is(count({ notifications: [alert(250, 'firing')] }), 1)
  t.is(count({ notifications: [alert(250, 'firing')] }, failing(17), [during(120, 200)]), 0)
  t.is(count({ heartbeatsMs: [0, 60_000, 200_000, 260_000, 320_000] }), 0)
})

test('an alert that has fired has to be resolved, and may be repeated', (t) => {
  t.deepEqual(checkResolved([alert(1, 'firing'), alert(2, 'resolved'), alert(3, 'firing')], 0), [])
  t.like(checkResolved([alert(1, 'firing'), alert(2, 'resolved', 'other')], 0), [{ check: 'alert-resolved' }])
})

test('rows and files with a wrong checksum are damaged', (t) => {
  t.deepEqual(parseContents([`7 ${md5(payload(7))}`, `8 ${md5('')}`, '']), { ids: [7, 8], damaged: [8] })
})
