import { open } from 'node:fs/promises'
import { isOutOfSpace } from '../../common/index.js'
import { writeDurable } from '../../common/state-files.js'

/**
 * Replaces a JSON file, and pads it with spaces to `size` bytes. On a full disk it is overwritten in place instead, which
 * needs no new block unless the file system copies on write.
 */
export async function writePreallocated(path: string, json: string, size: number): Promise<void> {
  const padded = (bytes: number): string => json + ' '.repeat(Math.max(0, bytes - Buffer.byteLength(json)))
  try {
    await writeDurable(path, padded(size))
  } catch (full) {
    if (!isOutOfSpace(full)) throw full
    const file = await open(path, 'r+').catch(() => Promise.reject(full))
    try {
      const { size: allocated } = await file.stat()
      if (Buffer.byteLength(json) > allocated) throw full
      await file.writeFile(padded(allocated))
      await file.datasync()
    } finally {
      await file.close()
    }
  }
}
