import { mkdir, open, rename, rm } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'

/**
 * Writes a file. When this resolves its content is on the disk, but its name may not be (see `syncDirectory`). `flag`
 * is open(2)'s.
 */
export async function writeSynced(
  path: string,
  data: string | Uint8Array | AsyncIterable<Uint8Array>,
  { mode = 0o600, flag = 'w' }: { readonly mode?: number; readonly flag?: 'w' | 'wx' } = {},
): Promise<void> {
  const f = await open(path, flag, mode)
  try {
    if (typeof data === 'string' || data instanceof Uint8Array) await f.writeFile(data)
    else for await (const chunk of data) await f.writeFile(chunk)
    await f.sync()
  } finally {
    await f.close()
  }
}

/** Resolves when all names that were created, changed or removed in the directory are on the disk. */
export async function syncDirectory(path: string): Promise<void> {
  await using d = await open(path, 'r')
  await d.sync()
}

/** Creates a directory and its missing parents. When this resolves, their names are on the disk. */
export async function makeDurableDirectory(path: string): Promise<void> {
  const first = await mkdir(resolve(path), { recursive: true, mode: 0o700 })
  if (first === undefined) return
  for (let made = resolve(path); made.startsWith(first); made = dirname(made)) await syncDirectory(dirname(made))
}

/**
 * Replaces a file. After a crash either the old or the new content is there, and when this resolves it is the new one.
 * `temporary` is the path of the new file until it is complete; calls at the same time need different ones.
 */
export async function replaceFile(
  path: string,
  data: string | Uint8Array,
  { mode = 0o600, temporary = `${path}.tmp` }: { readonly mode?: number; readonly temporary?: string } = {},
): Promise<void> {
  try {
    await writeSynced(temporary, data, { mode })
    await rename(temporary, path)
  } catch (caught) {
    await rm(temporary, { force: true }) // on a full disk, for example
    throw caught
  }
  await syncDirectory(dirname(path))
}
