import { constants } from 'node:fs'
import { access } from 'node:fs/promises'
import { join } from 'node:path'

const DIRS = ['/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin', '/sbin', '/bin']

/** The path of a program of this host; null if it is not installed. Not cached, since packages come and go. */
export async function programPath(name: string): Promise<string | null> {
  for (const dir of DIRS) {
    const path = join(dir, name)
    const isThere = await access(path, constants.X_OK).then(
      () => true,
      () => false,
    )
    if (isThere) return path
  }
  return null
}
