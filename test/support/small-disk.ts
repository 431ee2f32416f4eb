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

/** A tmpfs for the time of a test. */
export function smallDisk(t: ExecutionContext, mebibytes: number): SmallDisk {
  requireRoot()
  const dir = mkdtempSync(join(tmpdir(), 'shoal-small-disk-'))
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${mebibytes}m`, 'disk', dir])
  t.teardown(() => {
    execFileSync('umount', ['--lazy', dir])
    rmdirSync(dir)
  })
  const filler = join(dir, 'filler')
  return {
    dir,
    fill: () => void spawnSync('dd', ['if=/dev/zero', `of=${filler}`, 'bs=1M', 'oflag=append', 'conv=notrunc']),
    free: () => rmSync(filler),
  }
}
