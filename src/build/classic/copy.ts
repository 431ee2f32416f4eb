import { hash } from 'node:crypto'
import { createReadStream, createWriteStream } from 'node:fs'
import { chmod, chown, lstat, mkdir, readdir, stat, utimes } from 'node:fs/promises'
import { basename, join, posix, relative } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { hasWildcards, internal, invalid, matchesPattern, newHexId, ShoalError } from '../../common/index.js'
import { resolveInRoot } from '../../engine/index.js'
import type { LayerTool, Owner } from '../../runtime/index.js'
import { isUrl } from '../context/git.js'
import { getRemote } from '../context/remote.js'
import type { CopyInstruction } from '../dockerfile/instructions.js'

/** A tree on this host that is copied from. */
export interface Source {
  readonly root: string
  readonly isContext: boolean
}

/** A file or directory that is to be copied. */
export interface CopyItem {
  readonly root: string
  /** The path below the root, with links resolved. */
  readonly path: string
  /** The name by which it was given. A file keeps it in the directory that it is copied into. */
  readonly name: string
  readonly isDirectory: boolean
  /** The digest of names, modes, owners and contents, without times. */
  readonly digest: string
  /** Whether it came from a server. It is then never unpacked. */
  readonly isRemote: boolean
}

/** What copying needs of the build. */
export interface CopyTools {
  readonly tool: LayerTool
  /** The directory for downloads, which the caller removes. */
  readonly dir: string
  readonly signal: AbortSignal
  readonly onDownload: (text: string) => void
}

const isNotFound = (caught: unknown): boolean =>
  ['ENOENT', 'ENOTDIR'].includes((caught as NodeJS.ErrnoException).code ?? '')

/** Finds the sources of COPY or ADD, in the given order. The files of a pattern are sorted by name. */
export async function findSources(step: CopyInstruction, source: Source | null, o: CopyTools): Promise<CopyItem[]> {
  const NAME = step.kind.toUpperCase()
  const items: CopyItem[] = []
  try {
    for (const text of step.sources) {
      if (isUrl(text)) {
        if (step.kind === 'copy') throw invalid('badSource', "source can't be a URL for COPY")
        items.push(await fetchSource(text, step.destination, o))
        continue
      }
      if (!source) throw invalid('noContext', 'missing build context')
      const name = text.replace(/^\//, '').replace(/^\.\//, '')
      const names = hasWildcards(name) ? await expandWildcards(source.root, name) : [name]
      for (const n of names) items.push(await findSource(source, n, o.tool))
    }
    if (items.length === 0) throw invalid('noSource', 'no source files were specified')
  } catch (caught) {
    const { kind, code, message, fields } = ShoalError.from(caught)
    throw new ShoalError(kind, code, `${NAME} failed: ${message}`, fields, { cause: caught })
  }
  if (items.length > 1 && !step.destination.endsWith('/'))
    throw invalid(
      'badDestination',
      `When using ${NAME} with more than one source file, the destination must be a directory and end with a /`,
    )
  return items
}

async function findSource(source: Source, name: string, tool: LayerTool): Promise<CopyItem> {
  if (source.isContext && /^\.\.(?:\/|$)/.test(posix.normalize(name)))
    throw invalid('outsideContext', `forbidden path outside the build context: ${name} ()`, { name })
  const path = await resolveInRoot(source.root, name)
  const found = await stat(path).catch((caught: unknown) => {
    if (!isNotFound(caught)) throw caught
    const where = source.isContext ? 'file not found in build context or excluded by .dockerignore: ' : ''
    throw invalid('noSource', `${where}stat ${name}: file does not exist`, { name }, { cause: caught })
  })
  const isDirectory = found.isDirectory()
  const inside = relative(source.root, path)
  const digest = (await tool.digestTree(source.root, inside, isDirectory ? '' : basename(name))).replace(/^sha256:/, '')
  return {
    root: source.root,
    path: inside,
    name: basename(name),
    isDirectory,
    digest: `${isDirectory ? 'dir' : 'file'}:${digest}`,
    isRemote: false,
  }
}

/**
 * The paths that match a pattern. They have as many parts as the pattern: no wildcard matches a slash, and links are
 * not followed.
 */
async function expandWildcards(root: string, pattern: string): Promise<string[]> {
  let found = ['']
  const parts = pattern.split('/')
  for (const [i, part] of parts.entries()) {
    const next: string[] = []
    for (const at of found) {
      const entries = await readdir(join(root, at), { withFileTypes: true })
      for (const e of entries)
        if (matchesPattern(part, e.name) && (i === parts.length - 1 || e.isDirectory()))
          next.push(posix.join(at, e.name))
    }
    found = next
  }
  return found.sort((a, b) => (a < b ? -1 : 1))
}

/** The name of a file that neither the URL nor the server names. */
const UNNAMED = '__unnamed__'

async function fetchSource(url: string, destination: string, o: CopyTools): Promise<CopyItem> {
  const file = await getRemote(url, o.signal)
  const name = file.name || (destination.endsWith('/') ? '' : UNNAMED)
  if (name === '' || name === '.' || name === '..') {
    file.body.destroy()
    throw invalid('badSource', `cannot determine filename for source ${url}`, { url })
  }
  const root = join(o.dir, newHexId())
  await mkdir(root, { recursive: true })
  const path = join(root, name)
  o.onDownload(url)
  await pipeline(file.body, createWriteStream(path, { mode: 0o600 }), { signal: o.signal })
  await utimes(path, file.modifiedMs / 1000, file.modifiedMs / 1000)
  const digest = (await o.tool.digestTree(root, name, name)).replace(/^sha256:/, '')
  return { root, path: name, name, isDirectory: false, digest, isRemote: true }
}

/** One digest for all sources. That of a single source is its own. */
export function sourcesDigest(items: readonly CopyItem[]): string {
  if (items.length === 1) return items[0]!.digest
  const all = items.map((i) => i.digest).join(',')
  return `multi:${hash('sha256', all)}`
}

/** Where a step copies to. A slash at the end, which means a directory, stays. */
export function destinationOf(workingDir: string, destination: string): string {
  if (posix.isAbsolute(destination)) return destination
  const path = posix.join('/', workingDir, destination)
  return destination.endsWith('/') && !path.endsWith('/') ? `${path}/` : path
}

/**
 * Copies the sources into the tree at `root`. `owner`: null to keep each one's own. With `unpacks`, local archives are
 * unpacked; their entries always keep their owners.
 */
export async function copyItems(
  items: readonly CopyItem[],
  to: { readonly root: string; readonly destination: string; readonly owner: Owner | null; readonly unpacks: boolean },
  tool: LayerTool,
): Promise<void> {
  try {
    for (const item of items) await copyItem(item, to, tool)
  } catch (caught) {
    const { kind, code, message, fields } = ShoalError.from(caught)
    throw new ShoalError(kind, code, `failed to copy files: ${message}`, fields, { cause: caught })
  }
}

const ROOT: Owner = { uid: 0, gid: 0 }

async function copyItem(item: CopyItem, to: Parameters<typeof copyItems>[1], tool: LayerTool): Promise<void> {
  const owned = to.owner ? { owner: to.owner } : {}
  const target = await resolveInRoot(to.root, to.destination)
  const inside = (path: string): string => relative(to.root, path)
  if (item.isDirectory) {
    // Intermediate directories belong to root, and the last one to the new owner.
    const isNew = !(await isDirectory(target))
    await makeDirectories(to.root, target, ROOT)
    if (isNew && to.owner) await chown(target, to.owner.uid, to.owner.gid)
    await tool.copyTree(
      { root: item.root, path: item.path, name: '' },
      { root: to.root, path: inside(target), ...owned },
    )
    return
  }
  if (to.unpacks && !item.isRemote && (await isRegular(item)) && (await tool.isTar(item.root, item.path))) {
    await makeDirectories(to.root, target, ROOT)
    await tool
      .apply({ root: to.root, path: inside(target), plain: true })
      .consume(createReadStream(join(item.root, item.path)))
    return
  }
  const file = to.destination.endsWith('/') || (await isDirectory(target)) ? join(target, item.name) : target
  await makeDirectories(to.root, join(file, '..'), to.owner ?? ROOT)
  await tool.copyTree(
    { root: item.root, path: item.path, name: basename(file) },
    { root: to.root, path: inside(join(file, '..')), ...owned },
  )
}

const isRegular = async (item: CopyItem): Promise<boolean> => (await lstat(join(item.root, item.path))).isFile()

async function isDirectory(path: string): Promise<boolean> {
  try {
    return (await lstat(path)).isDirectory()
  } catch (caught) {
    if (isNotFound(caught)) return false
    throw caught
  }
}

/** Makes missing directories with the mode 0755. `path` must not contain links. */
async function makeDirectories(root: string, path: string, owner: Owner): Promise<void> {
  if (path === root || relative(root, path) === '') return
  try {
    if ((await lstat(path)).isDirectory()) return
    throw internal('notADirectory', `mkdir /${relative(root, path)}: not a directory`)
  } catch (caught) {
    if (!isNotFound(caught)) throw caught
  }
  await makeDirectories(root, join(path, '..'), owner)
  await mkdir(path)
  await chmod(path, 0o755)
  await chown(path, owner.uid, owner.gid)
}
