// The files below a directory of the host, with the rules of `docker cp`. Links are resolved as if it were the root.
import { lstat, readdir, readlink } from 'node:fs/promises'
import type { Readable } from 'node:stream'
import { notFound, ShoalError } from '../../common/index.js'
import type { LayerTool } from '../../runtime/index.js'
import type { PathStat } from '../contract.js'
import { openInRoot, pathOf } from '../mounts/open-in-root.js'
import { findFile, goFileMode, pathStat, streamed } from './archive.js'

export interface Tree {
  /** For messages: "volume db". */
  readonly description: string
  /** Keeps the directory in place while `read` runs, or aborts the signal. */
  hold<T>(read: (root: string, signal?: AbortSignal) => Promise<T>): Promise<T>
}

async function find(tree: Tree, root: string, path: string): Promise<{ inside: string; stat: PathStat }> {
  const view = { root, failedMounts: [] }
  const file = await findFile({ id: '' }, view, path).catch((cause: unknown) => {
    if (ShoalError.from(cause).code !== 'noSuchPath') throw cause
    throw notFound('noSuchPath', `Could not find the file ${path} in ${tree.description}`, { path }, { cause })
  })
  return { inside: file.inside, stat: await pathStat(view, path, file) }
}

/** @throws notFound `noSuchPath` */
export const statInTree = (tree: Tree, path: string): Promise<PathStat> =>
  tree.hold(async (root) => (await find(tree, root, path)).stat)

/** A failure while it is read ends the stream with that error. @throws notFound `noSuchPath` */
export const archiveInTree = (
  tree: Tree,
  path: string,
  tool: LayerTool,
): Promise<{ readonly stat: PathStat; readonly tar: Readable }> =>
  streamed<{ readonly stat: PathStat }>((use) =>
    tree.hold(async (root, signal) => {
      const { inside, stat } = await find(tree, root, path)
      signal?.throwIfAborted()
      const packer = tool.packTree(root, inside, stat.name === '/' ? '.' : stat.name)
      signal?.addEventListener('abort', () => void packer.kill())
      await use({ stat }, packer)
    }),
  )

/** The entries of a directory, by name, or else the file itself. Their link targets are not resolved. */
export const listInTree = (tree: Tree, path: string): Promise<PathStat[]> =>
  tree.hold(async (root, signal) => {
    const { inside, stat } = await find(tree, root, path)
    if (!(await lstat(`${root}${inside}`)).isDirectory()) return [stat]
    await using directory = await openInRoot(root, inside)
    const entries: PathStat[] = []
    // Names need not be UTF-8.
    for (const name of (await readdir(pathOf(directory), 'buffer')).sort(Buffer.compare)) {
      signal?.throwIfAborted()
      const entry = await entryOf(Buffer.concat([Buffer.from(`${pathOf(directory)}/`), name]))
      if (entry) entries.push({ name: name.toString(), ...entry })
    }
    return entries
  })

/** Null if a container has deleted it meanwhile. */
async function entryOf(file: Buffer): Promise<Omit<PathStat, 'name'> | null> {
  try {
    const stats = await lstat(file)
    const linkTarget = stats.isSymbolicLink() ? await readlink(file, 'utf8') : ''
    return { size: stats.size, mode: goFileMode(stats.mode), mtime: stats.mtime.toISOString(), linkTarget }
  } catch (caught) {
    if ((caught as NodeJS.ErrnoException).code === 'ENOENT') return null
    throw caught
  }
}
