import type { StatsFs } from 'node:fs'
import { mkdir, mkdtemp, statfs } from 'node:fs/promises'
import { humanSize, unavailable } from '../../common/index.js'
import { removeTree } from '../../common/remove-tree.js'
import { RESERVED_BYTES, RESERVED_FRACTION } from './options.js'

/** The free space that temporary files may take. The rest is left to containers and the daemon. */
export const spareBytes = ({ bavail, blocks, bsize }: StatsFs): number =>
  bavail * bsize - Math.min(RESERVED_BYTES, blocks * bsize * RESERVED_FRACTION)

/** Temporary directories in the data root, for restores that are only checked. */
export class ScratchSpace {
  constructor(private readonly root: string) {}

  /** Removes what the last daemon has left. */
  clear(): Promise<void> {
    return removeTree(this.root)
  }

  /** Runs `work` in a new directory, and removes that. @throws unavailable `notEnoughSpace` */
  async use<T>(neededBytes: number, work: (dir: string) => Promise<T>): Promise<T> {
    await mkdir(this.root, { recursive: true, mode: 0o700 })
    const spare = Math.max(0, spareBytes(await statfs(this.root)))
    if (spare < neededBytes)
      throw unavailable(
        'notEnoughSpace',
        `the backup needs ${humanSize(neededBytes)} of scratch space, and the data root can spare ${humanSize(spare)}: free some space, or use --node`,
      )
    const dir = await mkdtemp(`${this.root}/`)
    try {
      return await work(dir)
    } finally {
      await removeTree(dir)
    }
  }
}
