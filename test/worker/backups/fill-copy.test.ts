// Restores into sized volumes, on real btrfs and loop devices.
import { execFileSync } from 'node:child_process'
import { mkdtempSync, statSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { BackupSnapshot } from '#proto'
import { nullLogger, systemClock, systemRng } from '../../../src/common/index.js'
import { unmountBelow } from '../../../src/lab/kernel.js'
import { createVolumeService } from '../../../src/runtime/index.js'
import { fillCopy } from '../../../src/worker/backups/fill-copy.js'
import { LAYER_TOOL } from '../../runtime/image-kit.js'
import { requireBtrfs } from '../../support/btrfs.js'
import { requireRoot } from '../../support/root.js'

const MIB = 1024 ** 2
const SIZE_BYTES = 512 * MIB

test.serial.before(requireRoot)
test.serial.before(requireBtrfs)

/** Restores one file, which is allocated in full as by restic, and has a second hard link. Returns its path. */
async function restore(t: ExecutionContext, fileMib: number, volumeSizeBytes = 0): Promise<string> {
  t.timeout(180_000)
  const root = mkdtempSync('/var/tmp/fill-copy-')
  t.teardown(() => unmountBelow(root).then(() => rm(root, { recursive: true })))
  const volumes = createVolumeService(
    { root, layerTool: LAYER_TOOL },
    { clock: systemClock, rng: systemRng, logger: nullLogger },
  )
  await volumes.start()
  const stage = async (_: string, id: string, sizeBytes?: number, dataBytes?: number) => ({
    path: await volumes.copies.stage(id, sizeBytes, dataBytes),
    complete: async () => {},
    discard: () => volumes.copies.remove(id),
  })
  const contents = {
    dataBytes: fileMib * MIB,
    backups: [BackupSnapshot.create({ mode: 'snapshot', volumeSizeBytes })],
    fill: async (cwd: string) =>
      void execFileSync('sh', ['-ec', `fallocate -l ${fileMib}M file; ln file link; chown 70 .`], { cwd }),
  }
  const request = { volume: 'db', copyId: 'copy', sizeBytes: SIZE_BYTES }
  return join((await fillCopy({ stage }, request, contents, new AbortController().signal)).path, 'file')
}

for (const mib of [480, 496])
  test.serial(`${mib} MiB from a 512M volume of version 0.3.0 fit into that size`, async (t) => {
    t.is(statSync(await restore(t, mib)).blocks * 512, mib * MIB)
  })

test.serial('a sparse file that is longer than its volume is restored, with links and owners', async (t) => {
  const file = await restore(t, 520, SIZE_BYTES)
  t.like(statSync(file), { size: 520 * MIB, nlink: 2 })
  t.is(statSync(join(file, '..')).uid, 70)
})

test.serial('the backup of a larger volume is refused with the size that it needs', async (t) => {
  await t.throwsAsync(restore(t, 520, 2 * SIZE_BYTES), { message: /give more than 568MiB/ })
})
