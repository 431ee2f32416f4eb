// The files of `--output`. An existing one stays until all of the new content is on disk.
import { constants, createReadStream, type Stats } from 'node:fs'
import { access, chmod, chown, lstat, open, realpath, rename, writeFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import { Exit } from './command.js'
import { removeTemporary, temporaryBeside } from './temporary-files.js'

type Content = string | AsyncIterable<Uint8Array>

/** Another process has these open, and would not see a new file. */
const OPEN_FILE = /^\/(dev\/(stdout$|stderr$|fd\/)|proc\/)/

export const writeOutputFile = async (path: string, content: Content): Promise<void> =>
  (await stageOutputFile(path, content))()

/** Returns the function that replaces the file. Devices, pipes, and files in a read-only directory are written at once. */
export async function stageOutputFile(path: string, content: Content): Promise<() => Promise<void>> {
  const target = await realpath(path).catch(() => path)
  const old = await lstat(target).catch(() => null)
  if (old?.isFile()) await access(path, constants.W_OK)
  const isReplaceable = (old?.isFile() ?? true) && !OPEN_FILE.test(resolve(path))
  const temporary = temporaryBeside(target)
  try {
    const file = isReplaceable && (await open(temporary, 'wx', old ? 0o600 : 0o666).catch(unlessDirectoryUnusable))
    if (file) {
      await writeFile(file, content)
        .then(() => file.sync())
        .finally(() => file.close())
      return () => replace(temporary, target, old).finally(() => removeTemporary(temporary))
    }
  } catch (e) {
    removeTemporary(temporary)
    throw new Exit(1, `failed to write ${path}${old ? ', which is unchanged' : ''}: ${(e as Error).message}`)
  }
  removeTemporary(temporary)
  await writeFile(path, content)
  return async () => {}
}

function unlessDirectoryUnusable(e: NodeJS.ErrnoException): null {
  if (['EACCES', 'EPERM', 'EROFS', 'ENOENT', 'ENOTDIR'].includes(e.code ?? '')) return null
  throw e
}

/** A file with hard links, one of another user and a mount point keep their inode, and get a copy of the content. */
async function replace(temporary: Buffer, target: string, old: Stats | null): Promise<void> {
  if (!old) return rename(temporary, target)
  if (old.nlink === 1)
    try {
      await chown(temporary, old.uid, old.gid)
      await chmod(temporary, old.mode)
      return await rename(temporary, target)
    } catch (e) {
      if (!['EPERM', 'EINVAL', 'ENOTSUP', 'EBUSY'].includes((e as NodeJS.ErrnoException).code ?? '')) throw e
    }
  await writeFile(target, createReadStream(temporary))
}
