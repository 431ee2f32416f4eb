// Reads, copies and exchanges single paths below a volume's root. No symbolic link in the volume is followed.
// The functions that write need a volume without users, so nothing can change between a check and its write.
import { constants, lstatSync, type Stats } from 'node:fs'
import { chmod, copyFile, lchown, mkdir, readlink, rename, symlink, utimes } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { decodeName, readChunks, type TreeEntry, treeDigest, walkTree } from '../../common/directory-tree.js'
import { type Clock, syncDirectory } from '../../common/index.js'
import { contentDigest, fileDigest, type PartState, parentsOf } from '../../common/rules/source-files.js'
import { SMALL_SOURCE_BYTES, summarizeTree } from '../../common/rules/volume-source.js'
import { copyTree } from '../copy-tree.js'
import type { LayerTool } from '../snapshot/layer-tool.js'

/** A larger file counts as data, whatever it has. */
const TEXT_BYTES_MAX = 1_000_000

const statsAt = (path: string | Buffer): Stats | null => lstatSync(path, { throwIfNoEntry: false }) ?? null

/** The entry at a relative path. Without one, `name` is the outermost path that is missing or is no directory. */
export function findPart(root: string, part: string): { name: string; stats: Stats | null; isBlocked: boolean } {
  for (const name of parentsOf(part)) {
    const stats = statsAt(join(root, name))
    if (!stats?.isDirectory()) return { name, stats: null, isBlocked: stats !== null }
  }
  return { name: part, stats: statsAt(join(root, part)), isBlocked: false }
}

/** Describes a path. The size of a directory is left to the caller. */
export async function partState(root: string, name: string, { readsContents = false } = {}): Promise<PartState> {
  const { stats, isBlocked } = findPart(root, name)
  if (!stats) return { Type: isBlocked ? 'blocked' : 'missing', Digest: '', SizeBytes: 0 }
  if (stats.isDirectory()) return { Type: 'directory', Digest: '', SizeBytes: 0 }
  const path = Buffer.from(join(root, name))
  const target = stats.isSymbolicLink() ? await readlink(path, 'latin1') : ''
  const entry: TreeEntry = { name, path, stats, target, type: stats.isFile() ? 'file' : 'symlink' }
  let isText = stats.size <= TEXT_BYTES_MAX
  if (isText && stats.isFile()) for await (const chunk of readChunks(entry)) isText &&= !chunk.includes(0)
  const contents = readsContents && stats.isFile() && { ContentDigest: await contentDigest(entry) }
  return { Type: isText ? 'text' : 'other', Digest: await fileDigest(entry), ...contents, SizeBytes: stats.size }
}

/** Like `partState`, with a digest for a directory too. Of a large one, sizes and times count. */
export async function comparablePart(root: string, name: string): Promise<PartState> {
  const state = await partState(root, name)
  if (state.Type !== 'directory') return state
  const tree = { path: join(root, name) }
  const { sizeBytes, fingerprint } = await summarizeTree(tree)
  return {
    ...state,
    SizeBytes: sizeBytes,
    Digest: sizeBytes > SMALL_SOURCE_BYTES ? fingerprint : await treeDigest(tree),
  }
}

/** Copies those of the paths that exist to the same places in an empty directory, with their owners, modes and times. */
export async function copyParts(
  { from, to, clock }: { readonly from: string; readonly to: string; readonly clock: Clock },
  names: readonly string[],
): Promise<void> {
  for (const name of names) {
    const [{ stats }, source, target] = [findPart(from, name), join(from, name), join(to, name)]
    if (!stats) continue
    await mkdir(stats.isDirectory() ? target : dirname(target), { recursive: true })
    if (stats.isDirectory()) await copyTree(source, target, { clock, skipsFlush: true })
    else if (stats.isSymbolicLink()) await symlink(await readlink(source), target)
    else if (stats.isFile()) await copyFile(source, target, constants.COPYFILE_FICLONE)
    else continue
    await lchown(target, stats.uid, stats.gid)
    if (!stats.isFile()) continue
    await chmod(target, stats.mode & 0o7777)
    await utimes(target, stats.mtime, stats.mtime)
  }
}

/**
 * Gives the entries of a directory the owners and modes of those that they will replace in `root`. A new entry gets the
 * owner of its directory, unless that is root. Entries for which `keeps` holds stay as they are.
 */
export async function inheritOwners(
  { root, staged }: Readonly<Record<'root' | 'staged', string>>,
  keeps: (name: string) => boolean = () => false,
): Promise<void> {
  const directories = new Map<string, { readonly owner: Stats; readonly exists: boolean }>()
  for await (const { name, path, type, stats } of walkTree({ path: staged })) {
    if (keeps(decodeName(name))) continue
    const parent = directories.get(name.slice(0, Math.max(0, name.lastIndexOf('/'))))
    const place = Buffer.concat([Buffer.from(root), Buffer.from(`/${name}`, 'latin1')])
    const found = name === '' || parent!.exists ? statsAt(place) : null
    const former = (type === 'directory' ? found?.isDirectory() : type === 'file' && found?.isFile()) ? found : null
    const owner = former ?? (parent!.owner.uid === 0 ? stats! : parent!.owner)
    if (type === 'directory') directories.set(name, { owner, exists: former !== null })
    await lchown(path, owner.uid, owner.gid)
    if (!former) continue
    // Whoever may read a file may execute it, if the checkout's is executable.
    const executable = type === 'file' && stats!.size > 0 && stats!.mode & 0o100 ? (former.mode & 0o444) >> 2 : 0
    await chmod(path, (former.mode & (type === 'file' ? 0o777 : 0o7777)) | executable)
  }
}

/** Moves the paths from a flushed directory into `root`, each by one rename. One that `staged` lacks is moved out of `root`. */
export async function exchangeParts(
  { root, staged, trash }: Readonly<Record<'root' | 'staged' | 'trash', string>>,
  names: readonly string[],
  tool: LayerTool,
): Promise<void> {
  const moves = new Map<string, { readonly present: Stats | null; readonly next: Stats | null }>()
  for (const part of names) {
    const { name, stats: present } = findPart(root, part)
    const next = findPart(staged, part).stats
    // A missing parent arrives with all parts below it.
    if (present || next) moves.set(name, { present, next })
  }
  for (const [i, [name, { present, next }]] of [...moves].entries()) {
    const [source, target] = [join(staged, name), join(root, name)]
    if (!next) await rename(target, join(trash, String(i)))
    else if (present && (present.isDirectory() || next.isDirectory()))
      await tool.run('exchange', ['--source', source, '--root', target])
    else await rename(source, target)
  }
  for (const directory of new Set([...moves.keys()].map((name) => dirname(join(root, name)))))
    await syncDirectory(directory)
}
