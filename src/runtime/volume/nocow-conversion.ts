// 0.3.0 creates images on btrfs with copy-on-write (docs/internals/volumes.md, "Reserved space").
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { HOST_FREE_BYTES_MIN, ShoalError } from '../../common/index.js'
import { isOnBtrfs, mountedCopies, uncommittedBytes } from './host-space.js'
import type { MonitorModules } from './image-monitor.js'
import { hasVolumeImage, VolumeImage } from './volume-image.js'

/** For all images together. No container starts until they are copied. */
const CONVERTED_BYTES_MAX = 8 * 1024 ** 3

/** Converts the copies in these directories, before they are mounted. The monitor reports those that are left. */
export async function convertToNocow(
  parents: readonly string[],
  { root, tool, logger }: MonitorModules,
): Promise<void> {
  if (!isOnBtrfs(root)) return
  const mounted = mountedCopies(root)
  let leftBytes = CONVERTED_BYTES_MAX
  for (const parent of parents)
    for (const name of await readdir(parent).catch(() => [])) {
      const directory = join(parent, name)
      if (name.startsWith('.') || mounted.includes(directory) || !(await hasVolumeImage(directory))) continue
      try {
        const image = new VolumeImage(directory, tool)
        const bytes = await image.fileBytes()
        if (bytes > Math.min(leftBytes, uncommittedBytes(root) - HOST_FREE_BYTES_MIN)) continue
        if (!(await image.isCopyOnWrite())) continue
        leftBytes -= bytes
        logger.info('copying a volume into a file without copy-on-write', { directory, bytes })
        await tool.run('nocow-convert', ['--root', directory])
      } catch (caught) {
        logger.warn('failed to convert the file of a volume', { directory, error: ShoalError.from(caught).message })
      }
    }
}
