// File systems that can run full. `Lab.down` unmounts them.
import { execFileSync } from 'node:child_process'
import { appendFileSync, mkdirSync, rmSync, statfsSync } from 'node:fs'
import { join } from 'node:path'

const SIZE = '3g'
const MIB = 2 ** 20
const FILLER = 'filler'

/** Replaces a directory with an empty file system. */
export function mountDisk(dir: string): void {
  mkdirSync(dir, { recursive: true })
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${SIZE},mode=0710`, 'disk', dir])
}

/** Leaves no free space. The file system is made smaller first, which saves memory. */
export function fillDisk(dir: string): void {
  const { blocks, bfree, bsize } = statfsSync(dir)
  try {
    if (bfree * bsize > 16 * MIB) resize(dir, String((blocks - bfree) * bsize + 8 * MIB))
  } catch {
    // More than that was written meanwhile. The next call fills it.
    return
  }
  try {
    for (;;) appendFileSync(join(dir, FILLER), Buffer.alloc(MIB))
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code !== 'ENOSPC') throw e
  }
}

export function freeDisk(dir: string): void {
  rmSync(join(dir, FILLER), { force: true })
  resize(dir, SIZE)
}

const resize = (dir: string, size: string): void =>
  void execFileSync('mount', ['-o', `remount,size=${size}`, dir], { stdio: 'pipe' })
