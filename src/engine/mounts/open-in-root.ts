import { constants } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { join } from 'node:path'
import { conflict } from '../../common/index.js'
import { resolveInRoot } from './resolve-in-root.js'

/** From fcntl.h. It has this value on all architectures that Node.js supports. */
const O_PATH = 0o10000000

/**
 * Opens `path` below `root` with O_PATH, following symlinks inside the root only. The descriptor stays valid whatever
 * others do to the tree. The caller closes it.
 *
 * @throws conflict `pathChanged` if a symlink replaced a directory during the walk, and the errors of open(2).
 */
export async function openInRoot(root: string, path: string): Promise<FileHandle> {
  const names = (await resolveInRoot(root, path)).slice(root.length).split('/').filter(Boolean)
  let at = await open(root, O_PATH | constants.O_DIRECTORY)
  for (const name of names) {
    const parent = at
    try {
      at = await open(join(pathOf(parent), name), O_PATH | constants.O_NOFOLLOW)
    } finally {
      await parent.close()
    }
    if (!(await at.stat()).isSymbolicLink()) continue
    await at.close()
    throw conflict('pathChanged', `${path} was changed while it was opened: try again`, { path })
  }
  return at
}

/** A path to the descriptor, valid while it is open. It can be bind-mounted only in this process's mount namespace. */
export const pathOf = (handle: FileHandle): string => `/proc/${process.pid}/fd/${handle.fd}`
