// File systems that can run full: the hosts' disks, and a tmpfs for the backup target. `Lab.down` unmounts them.
import { execFileSync, spawnSync } from 'node:child_process'
import {
  appendFileSync,
  closeSync,
  fstatSync,
  fsyncSync,
  mkdirSync,
  openSync,
  rmSync,
  statfsSync,
  statSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { until } from '../support.js'

export const DISK_BYTES = 3 * 2 ** 30
const MIB = 2 ** 20
const TMPFS_MAGIC = 0x01021994
const FILLER = 'filler'

/** Replaces a directory with an empty file system. */
export function mountTmpfs(dir: string): void {
  mkdirSync(dir, { recursive: true })
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${DISK_BYTES},mode=0710`, 'disk', dir])
}

/** Leaves no free space. Only the last part is written, which saves memory and time. */
export const fillDisk = (dir: string): Promise<true> =>
  whenMounted(dir, (root) => {
    const { type, blocks, bavail, bsize } = statfsSync(root)
    const filler = join(root, FILLER)
    const excess = bavail * bsize - 8 * MIB
    if (excess > 0 && type === TMPFS_MAGIC) resize(dir, blocks * bsize - excess)
    else if (excess > 0) {
      const offset = statSync(filler, { throwIfNoEntry: false })?.size ?? 0
      spawnSync('fallocate', ['--offset', String(offset), '--length', String(excess), filler])
    }
    for (const bytes of [MIB, bsize])
      try {
        for (;;) appendFileSync(filler, Buffer.alloc(bytes))
      } catch (e) {
        if ((e as NodeJS.ErrnoException).code !== 'ENOSPC') throw e
      }
  })

export const freeDisk = (dir: string): Promise<true> =>
  whenMounted(dir, (root) => {
    rmSync(join(root, FILLER), { force: true })
    if (statfsSync(root).type === TMPFS_MAGIC) resize(dir, DISK_BYTES)
  })

/** Makes a durable change. A power failure unmounts the disk for a moment, and `root` never leads to the machine's. */
const whenMounted = (dir: string, change: (root: string) => void): Promise<true> =>
  until(`${dir} can be changed`, 120, async () => {
    const fd = openSync(dir, 'r')
    try {
      if (fstatSync(fd).dev === statSync(dirname(dir)).dev) return null
      change(`/proc/${process.pid}/fd/${fd}`)
      fsyncSync(fd)
      return true as const
    } finally {
      closeSync(fd)
    }
  })

const resize = (dir: string, bytes: number): void =>
  void execFileSync('mount', ['-o', `remount,size=${bytes}`, dir], { stdio: 'pipe' })
