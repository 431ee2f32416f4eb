// The rounds of `backup rm`. repository.test.ts has them with a real restic.
import test from 'ava'
import { eraseUnused } from '../../../src/worker/backups/erase-unused.js'
import { REPACK_BYTES_MAX } from '../../../src/worker/backups/options.js'

const FILE_BYTES = 16

/** A target with this many partly used data files. Each round's limit is added to `limits`. */
function target(files: number, freeBytes: number | null, failsAbove = Infinity) {
  const limits: number[] = []
  const prune = async (flags: readonly string[]) => {
    const limit = Number(flags.at(-1))
    limits.push(limit)
    if (limit > failsAbove) throw new Error('quota exceeded')
    const repacked = Math.min(files, Math.floor(limit / FILE_BYTES))
    files -= repacked
    return `this removes:  ${repacked} blobs / ${repacked} B\nunused size after prune: ${files} B (1.00% of remaining size)\n`
  }
  return { limits, prune, freeBytes: async () => freeBytes }
}

test('unused data is erased in rounds that take at most half of the free space', async (t) => {
  for (const [files, freeBytes, limits] of [
    [0, 0, [0]],
    [5, 64, [0, 32, 32, 32]],
    [10, null, [0, REPACK_BYTES_MAX]],
  ] as const) {
    const tried = target(files, freeBytes)
    await eraseUnused(tried)
    t.deepEqual(tried.limits, [...limits])
  }
})

test('data that is left is an error, and a failed round is cleaned up', async (t) => {
  await t.throwsAsync(eraseUnused(target(1, FILE_BYTES)), { code: 'notErased' })
  const full = target(1, null, 0)
  await t.throwsAsync(eraseUnused(full), { message: 'quota exceeded' })
  t.deepEqual(full.limits, [0, REPACK_BYTES_MAX, 0])
})
