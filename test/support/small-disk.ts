import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, rmdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { requireRoot } from './root.js'

export interface SmallDisk {
  readonly dir: string
  /** Takes all space that is left. */
  readonly fill: () => void
  readonly free: () => void
}

/** A file system for the time of a test. */
export function smallDisk(t: ExecutionContext, mebibytes: number, type: 'tmpfs' | 'btrfs' = 'tmpfs'): SmallDisk {
  requireRoot()
  const dir = mkdtempSync(join(tmpdir(), 'shoal-small-disk-'))
  if (type === 'btrfs') {
    const image = `${dir}.img`
    execFileSync('truncate', ['--size', `${mebibytes}M`, image])
    execFileSync('mkfs.btrfs', ['--quiet', image])
    execFileSync('mount', ['-o', 'loop', image, dir])
    rmSync(image)
  } else execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${mebibytes}m`, 'disk', dir])
  t.teardown(() => {
    execFileSync('umount', ['--lazy', dir])
    rmdirSync(dir)
  })
  const filler = join(dir, 'filler')
  const sync = (): unknown => execFileSync('sync', ['--file-system', dir])
  return {
    dir,
    fill() {
      for (const size of ['1M', '4k']) {
        spawnSync('dd', ['if=/dev/zero', `of=${filler}`, `bs=${size}`, 'oflag=append', 'conv=notrunc'])
        sync()
      }
    },
    free() {
      rmSync(filler)
      sync()
    },
  }
}
