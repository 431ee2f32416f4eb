import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { DurableLog } from '../../../src/raft/log/index.js'
import { requireBtrfs } from '../../support/btrfs.js'
import { type SmallDisk, smallDisk } from '../../support/small-disk.js'
import { content, entry, FRESH, hard, open, range } from './fixture.js'

/** A log whose last batches are in the reserve. They replace entries that LevelDB has, and change the vote. */
async function fullLog(
  t: ExecutionContext,
  disk = smallDisk(t, 80),
): Promise<SmallDisk & { log: DurableLog; reserve: string }> {
  const log = await open(disk.dir, FRESH)
  await log.restoreReserve()
  await log.append(range(1, 9), hard(1, 3))
  disk.fill()
  await log.append([entry(10, 1, 'x'.repeat(50_000))], null)
  await log.append(range(5, 6, 2), hard(2, 5, 7))
  t.true(log.reserveUsedPercent > 0)
  return { ...disk, log, reserve: join(disk.dir, 'e1/log.reserve') }
}

test.serial('the log is written and opened on a full disk, and returns to LevelDB with all of it', async (t) => {
  const { dir, fill, free, log } = await fullLog(t)
  await log.close()
  fill()
  const second = await open(dir)
  t.deepEqual(content(second), content(log))
  await second.append(range(7, 8, 2), null)
  t.true(second.reserveUsedPercent > 0)
  free()
  await second.restoreReserve()
  t.is(second.reserveUsedPercent, 0)
  await second.append(range(8, 9, 3), hard(3, 9))
  await second.close()
  fill()
  const third = await open(dir)
  t.deepEqual(content(third), content(second))
  await third.close()
})

test.serial('a crash before the reserve is cleared loses nothing', async (t) => {
  const { dir, free, log, reserve } = await fullLog(t)
  const uncleared = readFileSync(reserve)
  free()
  await log.close()
  writeFileSync(reserve, uncleared)
  const reopened = await open(dir)
  t.deepEqual(content(reopened), content(log))
  await reopened.close()
})

test.serial('a write beyond the reserve is final, and what was acknowledged stays', async (t) => {
  const { dir, free, log } = await fullLog(t)
  await t.throwsAsync(log.append([entry(7, 2, 'x'.repeat(9 << 20))], null), { code: 'diskFull' })
  await t.throwsAsync(log.append([entry(7, 2)], null), { code: 'diskFull' })
  await log.close()
  free()
  const reopened = await open(dir)
  t.deepEqual(content(reopened), content(log))
  await reopened.close()
})

test.serial('a log does not open if batches of its reserve are damaged or missing', async (t) => {
  const { dir, free, log, reserve } = await fullLog(t)
  await log.close()
  free()
  writeFileSync(reserve, readFileSync(reserve).fill(1, 1000, 1010))
  await t.throwsAsync(open(dir), { code: 'damaged', message: /wrong checksum/ })
  rmSync(reserve)
  await t.throwsAsync(open(dir), { code: 'damaged', message: /is missing/ })
})

test.serial(
  'on btrfs, the log continues each time that the disk is full, and its witness is as 0.3.0 reads it in between',
  async (t) => {
    requireBtrfs()
    const { dir, fill, free, log } = await fullLog(t, smallDisk(t, 256, 'btrfs'))
    await log.close()
    const second = await open(dir)
    t.deepEqual(content(second), content(log))
    await second.append(range(7, 8, 2), null)
    free()
    await second.restoreReserve()
    t.is(second.reserveUsedPercent, 0)
    t.is(readFileSync(join(dir, 'e1/witness')).length, 40)
    fill()
    await second.append([entry(9, 3, 'x'.repeat(500_000))], hard(3, 9))
    await second.close()
    free()
    const third = await open(dir)
    t.deepEqual(content(third), content(second))
    await third.close()
  },
)
