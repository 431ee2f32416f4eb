import { execFile } from 'node:child_process'
import { rename, rm, statfs, writeFile } from 'node:fs/promises'

const BTRFS_SUPER_MAGIC = 0x9123683e

export const isOnBtrfs = async (path: string): Promise<boolean> => (await statfs(path)).type === BTRFS_SUPER_MAGIC

/** Creates a file of whole blocks that can be overwritten on a full disk. On btrfs that needs `chattr`, and on ZFS it cannot. */
export async function createOverwritable(path: string, content: Uint8Array): Promise<void> {
  const temporary = `${path}.tmp`
  try {
    await writeFile(temporary, '', { mode: 0o600 })
    const isBtrfs = await isOnBtrfs(temporary)
    if (isBtrfs) await new Promise((resolve) => execFile('chattr', ['+C', temporary], resolve))
    // btrfs overwrites only blocks that have reached the disk.
    await writeFile(temporary, content, { flag: 'r+', flush: isBtrfs })
    await rename(temporary, path)
  } catch (caught) {
    await rm(temporary, { force: true })
    throw caught
  }
}
