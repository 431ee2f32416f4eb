import { execFileSync } from 'node:child_process'
import {
  createReadStream,
  createWriteStream,
  lstatSync,
  openSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  statSync,
} from 'node:fs'
import {
  chmod,
  chown,
  lchown,
  link,
  lstat,
  lutimes,
  mkdir,
  rename as renameFile,
  rm,
  symlink,
  utimes,
} from 'node:fs/promises'
import { basename, dirname, join, posix, resolve } from 'node:path'
import { PassThrough, type Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { extract, type Header, type Pack, pack } from 'tar-stream'
import type { Api } from '../api.js'
import { type Cli, Exit } from '../command.js'
import { humanSize } from '../format/units.js'
import { removeTemporary, temporaryBeside } from '../temporary-files.js'

interface CopyFlags {
  readonly archive?: boolean
  readonly followLink?: boolean
  readonly quiet?: boolean
}

/**
 * A path's properties, from the header X-Docker-Container-Path-Stat. `mode` has Go's bits, of which the highest marks a
 * directory.
 */
interface PathStat {
  name: string
  size: number
  mode: number
  linkTarget: string
}
const GO_DIRECTORY = 0x80000000
const GO_SYMLINK = 0x8000000

/** Splits "CONTAINER:PATH"; null for a local path, which begins with / or . or has no colon. */
export function splitReference(text: string): { container: string; path: string } | null {
  const i = text.indexOf(':')
  if (text.startsWith('/') || text.startsWith('.') || i <= 0) return null
  return { container: text.slice(0, i), path: text.slice(i + 1) }
}

/** "dir/." copies the directory's contents, "dir" the directory itself. */
const contentOnly = (path: string): boolean => /(^|\/)\.$/.test(path)
const asDirectory = (path: string): boolean => path.endsWith('/') || contentOnly(path)

/** Copies files between a container and this host, in either direction. */
export async function copy(cli: Cli, from: string, to: string, f: CopyFlags): Promise<void> {
  const source = splitReference(from)
  const target = splitReference(to)
  if (source && target) throw new Exit(1, 'copying between containers is not supported')
  if (!source && !target) throw new Exit(1, 'must specify at least one container source')
  const api = await cli.api()
  api.setContainer((source ?? target)!.container)
  const bytes = source
    ? await copyOut(api, { archive: archive(source.container), path: source.path }, to, f)
    : await copyIn(api, from, target as { container: string; path: string }, f)
  if (!f.quiet && process.stderr.isTTY && to !== '-')
    cli.err(`Successfully copied ${humanSize(bytes, 3)} to ${source ? resolve(to) : to}\n`)
}

/** A route that answers HEAD and GET for a `path` as a container's archive does. */
interface ArchiveRoute {
  readonly url: string
  readonly query?: Readonly<Record<string, string>>
}

const archive = (container: string): ArchiveRoute => ({ url: `/containers/${encodeURIComponent(container)}/archive` })

/** The absolute path in a container. It keeps / or /. at its end, which mean a directory. */
function inContainer(path: string): string {
  const absolute = path.startsWith('/') ? path : `/${path}`
  const clean = posix.normalize(absolute)
  return contentOnly(absolute) ? `${posix.join(clean, '/')}.` : clean
}

async function statPath(api: Api, { url, query }: ArchiveRoute, path: string): Promise<PathStat> {
  // A HEAD response has no body, so the error message is fetched with GET.
  try {
    const headers = await api.head(url, { ...query, path })
    return JSON.parse(Buffer.from(headers['x-docker-container-path-stat'] ?? '', 'base64').toString('utf8')) as PathStat
  } catch (e) {
    if ((e as { status?: number }).status === undefined) throw e
    const stream = await api.stream('GET', url, { query: { ...query, path } })
    stream.destroy()
    throw e
  }
}

/** Returns the size of the files, or 0 for "-". */
export async function copyOut(
  api: Api,
  source: { archive: ArchiveRoute; path: string },
  to: string,
  f: CopyFlags,
): Promise<number> {
  const exists = statOrNull(to)
  const parent = exists?.isDirectory() ? to : dirname(resolve(to))
  if (to !== '-' && !statOrNull(parent)?.isDirectory())
    throw new Exit(1, `invalid output path: directory "${resolve(parent)}" does not exist`)
  let path = inContainer(source.path)
  if (f.followLink) {
    const s = await statPath(api, source.archive, path)
    if (s.mode & GO_SYMLINK) path = s.linkTarget
  }
  const stream = await api.stream('GET', source.archive.url, { query: { ...source.archive.query, path } })
  if (to === '-') {
    if (process.stdout.isTTY) throw new Exit(1, 'cannot copy a tar archive to a terminal: redirect the output')
    await pipeline(stream, process.stdout, { end: false })
    return 0
  }
  if (!exists && to.endsWith('/') && !((await statPath(api, source.archive, path)).mode & GO_DIRECTORY))
    throw new Exit(1, 'no such directory')
  const intoDirectory = exists?.isDirectory() ?? false
  return unpack(stream, {
    // The archive's first part is the source's name. It is kept inside a directory, and otherwise replaced by the new
    // name.
    base: intoDirectory ? to : parent,
    rename: contentOnly(source.path)
      ? intoDirectory
        ? ''
        : basename(to)
      : intoDirectory
        ? f.followLink
          ? basename(source.path)
          : null
        : basename(to),
    existingFile: exists !== null && !intoDirectory ? to : null,
    owner: f.archive ?? false,
  })
}

const statOrNull = (path: string) => statSync(path, { throwIfNoEntry: false }) ?? null

interface Unpack {
  readonly base: string
  /** Replaces the first part of every name; '' removes it, null keeps it. */
  readonly rename: string | null
  /** The existing file that is overwritten. The source must not be a directory then. */
  readonly existingFile: string | null
  readonly owner: boolean
}

/** Writes a tar below a directory. Nothing is written outside it: ".." is refused, and links are not followed. */
async function unpack(from: Readable, o: Unpack): Promise<number> {
  const base = resolve(o.base)
  let bytes = 0
  const directories: [string, Header][] = []
  const reader = extract()
  const done = pipeline(from, reader)
  // An entry does not end if the archive broke off before it was read. The loop may also throw before this is awaited.
  const broken = done.then(() => new Promise<never>(() => {}))
  broken.catch(() => {})
  for await (const entry of reader) {
    const h = entry.header
    const where = await target(base, h.name, o.rename)
    if (o.existingFile && h.type === 'directory') throw new Exit(1, 'cannot copy directory')
    bytes += h.size ?? 0
    if (where === base && h.type === 'directory') {
      entry.resume()
      continue
    }
    if (h.type === 'directory') {
      // A link here, perhaps from this archive, would give mode, owner and time to another directory.
      if ((await lstat(where).catch(() => null))?.isSymbolicLink()) await rm(where)
      await mkdir(where, { recursive: true })
      directories.push([where, h])
      entry.resume()
      continue
    }
    await mkdir(dirname(where), { recursive: true })
    if (h.type === 'symlink' || h.type === 'link') {
      await rm(where, { force: true })
      if (h.type === 'symlink') {
        await symlink(h.linkname ?? '', where)
        if (o.owner && process.getuid?.() === 0) await lchown(where, ...ownerOf(h))
        if (h.mtime) await lutimes(where, h.mtime, h.mtime)
      } else await link(await target(base, h.linkname ?? '', o.rename), where)
      entry.resume()
      continue
    }
    if (h.type !== 'file' && h.type !== 'contiguous-file' && h.type !== 'fifo') {
      entry.resume() // devices are not created here
      continue
    }
    const old = await lstat(where).catch(() => null)
    if (old?.isDirectory()) throw new Exit(1, `cannot overwrite directory "${where}" with non-directory "${h.name}"`)
    if (h.type === 'fifo') {
      if (old) await rm(where)
      execFileSync('mkfifo', [where])
      entry.resume()
    } else {
      const temporary = temporaryBeside(where)
      try {
        const file = createWriteStream(temporary, { fd: openSync(temporary, 'wx', h.mode) })
        await Promise.race([pipeline(entry, file), broken])
        await renameFile(temporary, where)
      } catch (e) {
        throw new Exit(
          1,
          `the copy has stopped at ${where}${old ? ', which is unchanged' : ''}: ${(e as Error).message}`,
        )
      } finally {
        removeTemporary(temporary)
      }
    }
    await attributes(where, h, o.owner)
  }
  await done
  // Directories get their attributes last, the deepest first: writing into one changes its time, and its mode may
  // forbid writing.
  for (const [path, h] of directories.reverse()) await attributes(path, h, o.owner)
  return bytes
}

/** Large IDs are in PAX records, which tar-stream does not apply. */
function ownerOf(h: Header): [uid: number, gid: number] {
  const { uid, gid } = (h.pax ?? {}) as { uid?: string; gid?: string }
  return [Number(uid ?? h.uid ?? 0), Number(gid ?? h.gid ?? 0)]
}

async function attributes(path: string, h: Header, owner: boolean): Promise<void> {
  if (owner && process.getuid?.() === 0) await chown(path, ...ownerOf(h))
  if (h.mode !== undefined) await chmod(path, h.mode & 0o7777)
  if (h.mtime) await utimes(path, h.mtime, h.mtime)
}

async function target(base: string, name: string, rename: string | null): Promise<string> {
  // The first part stands for the source itself. It may be ".".
  const parts = name.split('/').filter((p, i) => p !== '' && (p !== '.' || i === 0))
  if (parts.includes('..')) throw new Exit(1, `refusing to write "${name}": the archive leaves the target directory`)
  if (rename !== null) parts.splice(0, 1, ...(rename === '' ? [] : [rename]))
  let path = base
  for (const [i, p] of parts.entries()) {
    path = join(path, p)
    if (i === parts.length - 1) break
    const s = await lstat(path).catch(() => null)
    if (s?.isSymbolicLink()) throw new Exit(1, `refusing to write "${name}" through the symbolic link ${path}`)
  }
  return path
}

async function statDestination(
  api: Api,
  to: { container: string; path: string },
): Promise<{ path: string; stat: PathStat | null; isDirectory: boolean }> {
  let path = inContainer(to.path)
  let stat: PathStat | null = null
  try {
    stat = await statPath(api, archive(to.container), path)
    if (stat.mode & GO_SYMLINK) {
      path = stat.linkTarget
      stat = await statPath(api, archive(to.container), path)
    }
  } catch (e) {
    if ((e as { status?: number }).status !== 404 || /No such container/.test((e as Error).message)) throw e
    // There is nothing yet, so the target is created in its parent.
    stat = null
  }
  const isDirectory = stat !== null && (stat.mode & GO_DIRECTORY) !== 0
  return { path, stat, isDirectory }
}

/**
 * Copies the archive of one file or directory to a local path, a container, or with "-" the standard output. `open` gets
 * the name that the file or directory needs in the archive; "" for its own.
 */
export async function copyArchive(
  api: Api,
  source: { readonly path: string; readonly open: (name: string) => Promise<Readable> },
  to: string,
  f: Pick<CopyFlags, 'archive'>,
): Promise<void> {
  const ownName = contentOnly(source.path) ? '.' : ''
  if (to === '-') {
    if (process.stdout.isTTY) throw new Exit(1, 'cannot copy a tar archive to a terminal: redirect the output')
    return pipeline(await source.open(ownName), process.stdout, { end: false })
  }
  const remote = splitReference(to)
  const { path, stat, isDirectory } = remote
    ? await statDestination(api, remote)
    : { path: resolve(to), stat: statOrNull(to), isDirectory: statOrNull(to)?.isDirectory() }
  if (!isDirectory && asDirectory(to)) throw new Exit(1, `destination directory "${to}" does not exist`)
  const base = isDirectory ? path : dirname(path)
  if (!remote && !statOrNull(base)?.isDirectory())
    throw new Exit(1, `invalid output path: directory "${base}" does not exist`)
  const stream = await source.open(isDirectory ? ownName : basename(path))
  try {
    if (remote)
      await api.put(archive(remote.container).url, {
        query: { path: base, noOverwriteDirNonDir: true },
        stream,
        headers: { 'Content-Type': 'application/x-tar' },
      })
    else
      await unpack(stream, {
        base,
        rename: null,
        existingFile: stat && !isDirectory ? to : null,
        owner: f.archive ?? false,
      })
  } finally {
    stream.destroy()
  }
}

async function copyIn(api: Api, from: string, to: { container: string; path: string }, f: CopyFlags): Promise<number> {
  const local = (f.followLink || asDirectory(from)) && from !== '-' && statOrNull(from) ? realpathSync(from) : from
  const missing = from !== '-' && !(f.followLink ? statSync : lstatSync)(local, { throwIfNoEntry: false })
  if (missing) throw new Exit(1, `lstat ${resolve(from)}: no such file or directory`)
  const { path, stat, isDirectory } = await statDestination(api, to)
  if (from === '-') {
    if (stat && !isDirectory) throw new Exit(1, `destination "${to.container}:${to.path}" must be a directory`)
    await api.put(archive(to.container).url, {
      query: { path, noOverwriteDirNonDir: true, ...(f.archive ? { copyUIDGID: true } : {}) },
      stream: process.stdin,
      headers: { 'Content-Type': 'application/x-tar' },
    })
    return 0
  }
  const source = lstatSync(local)
  if (from.endsWith('/') && !source.isDirectory()) throw new Exit(1, `${from}: not a directory`)
  if (source.isDirectory() && stat && !isDirectory) throw new Exit(1, 'cannot copy directory')
  if (!stat && asDirectory(to.path) && !source.isDirectory())
    throw new Exit(1, `destination directory "${to.container}:${to.path}" does not exist`)
  // An existing directory gets the source under its own name. Otherwise the source gets the new name, in that name's
  // parent.
  const into = isDirectory ? path : posix.dirname(path.replace(/\/+$/, ''))
  const name = isDirectory ? (contentOnly(from) ? '' : basename(resolve(from))) : posix.basename(path)
  const tar = pack()
  const count = { bytes: 0, links: new Map<string, string>() }
  const stream = tar.pipe(new PassThrough())
  tar.on('error', (e) => stream.destroy(e))
  const packed = packPath(tar, resolve(local), name, count).then(
    () => tar.finalize(),
    (e: Error) => tar.destroy(e),
  )
  await api.put(archive(to.container).url, {
    query: { path: into, noOverwriteDirNonDir: true, ...(f.archive ? { copyUIDGID: true } : {}) },
    stream,
    headers: { 'Content-Type': 'application/x-tar' },
  })
  await packed
  return count.bytes
}

/** A directory's contents as a tar stream. If something cannot be read, the stream ends with the error. */
export function packDirectory(path: string): Readable {
  const tar = pack()
  packPath(tar, resolve(path), '', { bytes: 0 }).then(
    () => tar.finalize(),
    (e: Error) => tar.destroy(e),
  )
  return tar.pipe(new PassThrough())
}

/** Which parts of a tree are packed, by their paths in the tar. A directory that is left out may still be entered. */
export interface PackRules {
  readonly isPacked: (name: string) => boolean
  readonly isEntered: (name: string) => boolean
  /** The owner of everything in the tar; without it, files keep their owners. */
  readonly owner?: { readonly uid: number; readonly gid: number }
}

/**
 * Adds a file or directory to a tar under `name`, without sockets. `count.bytes` grows by the size of the files. With
 * `count.links`, which gets the first name of each inode, hard links are kept.
 */
export async function packPath(
  tar: Pack,
  path: string,
  name: string,
  count: { bytes: number; readonly links?: Map<string, string> },
  rules: PackRules = { isPacked: () => true, isEntered: () => true },
): Promise<void> {
  const s = lstatSync(path)
  const header = {
    name: name || '.',
    mode: s.mode & 0o7777,
    uid: s.uid,
    gid: s.gid,
    mtime: s.mtime,
    ...rules.owner,
  }
  if (name !== '' && !rules.isPacked(name)) {
    if (s.isDirectory() && rules.isEntered(name)) await children()
    return
  }
  async function children(): Promise<void> {
    for (const child of readdirSync(path).sort())
      await packPath(tar, join(path, child), name ? `${name}/${child}` : child, count, rules)
  }
  const entry = (h: Partial<Header> & { name: string }): Promise<void> =>
    new Promise((resolve, reject) => {
      tar.entry(h, (e) => (e ? reject(e) : resolve()))
    })
  if (s.isSymbolicLink()) await entry({ ...header, type: 'symlink', linkname: readlinkSync(path), size: 0 })
  else if (s.isDirectory()) {
    await entry({ ...header, name: `${name || '.'}/`, type: 'directory', size: 0 })
    await children()
  } else if (s.isFIFO()) await entry({ ...header, type: 'fifo', size: 0 })
  else if (s.isFile()) {
    if (count.links && s.nlink > 1) {
      const { dev, ino } = lstatSync(path, { bigint: true })
      const linkname = count.links.get(`${dev}:${ino}`)
      if (linkname) return entry({ ...header, type: 'link', linkname, size: 0 })
      count.links.set(`${dev}:${ino}`, name)
    }
    const sink = tar.entry({ ...header, type: 'file', size: s.size })
    await pipeline(createReadStream(path, { end: Math.max(s.size - 1, 0) }), sink)
    count.bytes += s.size
  } else if (!s.isSocket())
    throw new Exit(1, `cannot copy ${path}: it is neither a file, a directory nor a symbolic link`)
}
