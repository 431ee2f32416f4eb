// The files of a run, in memory: inodes, devices, mounts and the resolution of paths, as Linux has them.
import type { Clock } from '../../../../src/common/index.js'

export const BLOCK_BYTES = 4096
const SYMLINKS_MAX = 40
/** The difference between the times of two changes in one ms of the simulation. */
const TICK_MS = 2 ** -10
const NO_DATA: Buffer = Buffer.alloc(0)

const MESSAGES = {
  EBADF: 'bad file descriptor',
  EBUSY: 'resource busy or locked',
  EEXIST: 'file already exists',
  EINVAL: 'invalid argument',
  EISDIR: 'illegal operation on a directory',
  ELOOP: 'too many symbolic links encountered',
  ENOENT: 'no such file or directory',
  ENOSPC: 'No space left on device',
  ENOTDIR: 'not a directory',
  ENOTEMPTY: 'directory not empty',
  EROFS: 'read-only file system',
  EXDEV: 'cross-device link not permitted',
}

/** The error of a system call. */
export const errno = (code: keyof typeof MESSAGES, path = ''): NodeJS.ErrnoException =>
  Object.assign(new Error(`${code}: ${MESSAGES[code]}${path && `, '${path}'`}`), { code, path })

const inBlocks = (bytes: number): number => Math.ceil(bytes / BLOCK_BYTES) * BLOCK_BYTES

/** One file system, with its space. Only the contents of files take space. */
export class Device {
  readonly id: number
  readonly root: Inode
  /** The space that is taken by files which the simulation does not have. */
  otherBytes: () => number = () => 0
  /** An upper limit of what the files take, which saves counting them at each write. */
  #fileBytesMax = 0

  constructor(
    readonly files: FileSystem,
    public sizeBytes = 2 ** 40,
    readonly clock: Pick<Clock, 'now'> = files.clock,
  ) {
    this.id = files.nextNumber()
    this.root = new Inode(this, 'directory')
  }

  /** Files that share their contents, such as those of snapshots, count once. */
  get freeBytes(): number {
    const seen = new Set<Buffer>()
    const count = ({ entries, data, reservedBytes }: Inode): number => {
      let bytes = reservedBytes
      if (data.length > 0 && !seen.has(data)) {
        bytes += inBlocks(data.length)
        seen.add(data)
      }
      if (entries) for (const child of entries.values()) bytes += count(child)
      return bytes
    }
    this.#fileBytesMax = count(this.root)
    return Math.max(0, this.sizeBytes - this.#fileBytesMax - this.otherBytes())
  }

  /** @throws ENOSPC */
  allocate(bytes: number): void {
    if (bytes <= 0) return
    if (this.#fileBytesMax + this.otherBytes() + bytes > this.sizeBytes && bytes > this.freeBytes) throw errno('ENOSPC')
    this.#fileBytesMax += bytes
  }
}

export class Inode {
  readonly number: number
  readonly entries: Map<string, Inode> | null
  /** Null for a root, and after it was deleted. */
  parent: Inode | null = null
  name = ''
  mode: number
  uid = 0
  gid = 0
  mtimeMs: number
  ctimeMs: number
  readonly birthtimeMs: number
  /** The contents of a file, or the target of a link. Copies share the buffer, so it is replaced and never changed. */
  data = NO_DATA
  /** The length of the zeros that follow `data`. */
  holeBytes = 0
  /** The space that fallocate(2) has given it. */
  reservedBytes = 0
  /** Its extended attributes. */
  attributes: Readonly<Record<string, string>> = {}
  /** What is mounted on it. */
  mounted: Inode | null = null

  constructor(
    readonly device: Device,
    readonly type: 'directory' | 'file' | 'symlink',
  ) {
    this.number = device.files.nextNumber()
    this.entries = type === 'directory' ? new Map() : null
    this.mode = { directory: 0o755, file: 0o644, symlink: 0o777 }[type]
    this.mtimeMs = this.ctimeMs = this.birthtimeMs = this.#now()
  }

  get sizeBytes(): number {
    return this.entries ? BLOCK_BYTES : this.data.length + this.holeBytes
  }

  get allocatedBytes(): number {
    return this.reservedBytes + inBlocks(this.data.length)
  }

  /** Its path from the root of its device; null if it, or a directory above it, was deleted. */
  get path(): string | null {
    if (this === this.device.root) return ''
    const above = this.parent?.path ?? null
    return above === null ? null : `${above}/${this.name}`
  }

  #now(): number {
    return this.device.clock.now() + this.device.files.nextTickMs()
  }

  /** Sets the time of the last change of its metadata, and by default that of its contents too. */
  touch(isModified = true): void {
    this.ctimeMs = this.#now()
    if (isModified) this.mtimeMs = this.ctimeMs
  }

  /** Replaces a file's contents. Like btrfs, it needs a free block for any write. @throws ENOSPC */
  write(data: Buffer): void {
    if (this.entries) throw errno('EISDIR', this.name)
    if (data.length > 0) this.device.allocate(inBlocks(data.length))
    this.holeBytes = 0
    this.data = data
    this.touch()
  }

  truncate(bytes: number): void {
    if (bytes < this.sizeBytes) this.reservedBytes = Math.min(this.reservedBytes, bytes)
    if (bytes < this.data.length) this.data = this.data.subarray(0, bytes)
    this.holeBytes = bytes - this.data.length
    this.touch()
  }

  /** Adds an entry to a directory, or replaces one. */
  link(name: string, child: Inode): Inode {
    this.entries!.set(name, child)
    child.parent = this
    child.name = name
    this.touch()
    return child
  }

  /** @throws EEXIST, or ENOENT if the directory was deleted */
  create(name: string, type: Inode['type']): Inode {
    if (!this.entries) throw errno('ENOTDIR', this.name)
    if (this.entries.has(name)) throw errno('EEXIST', name)
    if (this.path === null) throw errno('ENOENT', name)
    return this.link(name, new Inode(this.device, type))
  }

  /** Deletes it with everything below it, like `rm -r`. Whoever still has a deleted directory finds it empty. */
  remove(): void {
    if (this.mounted || this === this.device.root) throw errno('EBUSY', this.name)
    for (const child of [...(this.entries?.values() ?? [])]) child.remove()
    this.parent?.entries?.delete(this.name)
    this.parent?.touch()
    this.parent = null
  }

  /**
   * Gets the contents and the metadata of another inode, like `cp -a`. Entries that the other lacks stay.
   * @throws ENOSPC, after a part was copied. Files of one device share their space.
   */
  copyFrom(source: Inode): this {
    if (source.device !== this.device) this.device.allocate(inBlocks(source.data.length))
    for (const [name, child] of source.entries ?? []) this.copyEntry(name, child)
    this.data = source.data
    this.holeBytes = source.holeBytes
    return this.copyMetadata(source)
  }

  /** Copies an inode into a directory. */
  copyEntry(name: string, source: Inode): Inode {
    if (this.entries!.get(name)?.type !== source.type) this.entries!.get(name)?.remove()
    return (this.entries!.get(name) ?? this.create(name, source.type)).copyFrom(source)
  }

  copyMetadata({ mode, uid, gid, mtimeMs, attributes }: Inode): this {
    return Object.assign(this, { mode, uid, gid, mtimeMs, attributes })
  }

  /** The entries at any depth, each directory before its own, by their relative paths. Mounts are not followed. */
  *walk(prefix = ''): Generator<readonly [string, Inode]> {
    for (const [name, child] of this.entries ?? []) {
      yield [prefix + name, child]
      yield* child.walk(`${prefix}${name}/`)
    }
  }
}

/** Where a path leads. */
export interface Location {
  readonly directory: Inode
  readonly name: string
  /** Null if the directory has no such entry. */
  readonly inode: Inode | null
  /** The names of its path without links. */
  readonly names: readonly string[]
}

export class FileSystem {
  readonly root: Inode
  #numbers = 0
  #tick = { atMs: 0, count: 0 }

  constructor(readonly clock: Pick<Clock, 'now'>) {
    this.root = new Device(this).root
  }

  nextNumber(): number {
    return ++this.#numbers
  }

  /** The fraction of a ms for the time of a change, so that a later change has a later time. */
  nextTickMs(): number {
    const atMs = this.clock.now()
    if (this.#tick.atMs !== atMs) this.#tick = { atMs, count: 0 }
    return ++this.#tick.count * TICK_MS
  }

  /**
   * Resolves a path below `root`, which links cannot leave. Returns an error code if a directory on the way is missing.
   * @param follows whether a link is followed if it is the last component
   */
  resolve(path: string, follows = true, root = this.root): Location | 'ENOENT' | 'ENOTDIR' | 'ELOOP' {
    const pending = path.split('/').reverse()
    const [inodes, names]: [Inode[], string[]] = [[root], []]
    for (let links = 0; pending.length > 0;) {
      const name = pending.pop()!
      if (name === '' || name === '.') continue
      const directory = inodes.at(-1)!
      if (!directory.entries) return 'ENOTDIR'
      if (name === '..') {
        if (names.pop() !== undefined) inodes.pop()
        continue
      }
      const inode = directory.entries.get(name)
      if (!inode) return pending.some(Boolean) ? 'ENOENT' : { directory, name, inode: null, names: [...names, name] }
      if (inode.type === 'symlink' && (follows || pending.length > 0)) {
        if (++links > SYMLINKS_MAX) return 'ELOOP'
        const target = inode.data.toString()
        if (target.startsWith('/')) [inodes.length, names.length] = [1, 0]
        pending.push(...target.split('/').reverse())
      } else {
        inodes.push(inode.mounted ?? inode)
        names.push(name)
      }
    }
    return { directory: inodes.at(-2) ?? root, name: names.at(-1) ?? '', inode: inodes.at(-1)!, names }
  }

  /** The same. @throws for an error code */
  locate(path: string, follows = true, root = this.root): Location {
    const found = this.resolve(path, follows, root)
    if (typeof found === 'string') throw errno(found, path)
    return found
  }

  find(path: string, follows = true, root = this.root): Inode | null {
    const found = this.resolve(path, follows, root)
    return typeof found === 'string' ? null : found.inode
  }

  /** @throws ENOENT */
  get(path: string, follows = true, root = this.root): Inode {
    const { inode } = this.locate(path, follows, root)
    if (!inode) throw errno('ENOENT', path)
    return inode
  }

  /** `mkdir -p`. */
  makeDirectory(path: string, root = this.root): Inode {
    const found = this.find(path, true, root)
    if (found && !found.entries) throw errno('EEXIST', path)
    if (found) return found
    const names = path.split('/').filter(Boolean)
    return this.makeDirectory(names.slice(0, -1).join('/'), root).create(names.at(-1)!, 'directory')
  }

  /** Writes a file, and creates its directories. */
  writeFile(path: string, data: string | Buffer, root = this.root): Inode {
    this.makeDirectory(path.slice(0, path.lastIndexOf('/') + 1), root)
    const { directory, name, inode } = this.locate(path, true, root)
    const file = inode ?? directory.create(name, 'file')
    file.write(Buffer.from(data))
    return file
  }

  /** rename(2), also with RENAME_EXCHANGE. */
  rename(from: string, to: string, { isExchange = false } = {}): void {
    const [source, target] = [this.locate(from, false), this.locate(to, false)]
    const [moved, replaced] = [source.inode, target.inode]
    if (!moved || (isExchange && !replaced)) throw errno('ENOENT', moved ? to : from)
    if (source.directory.device !== target.directory.device) throw errno('EXDEV', from)
    if (moved === replaced) return
    if (moved.parent !== source.directory || (replaced && replaced.parent !== target.directory))
      throw errno('EBUSY', from)
    if (`${target.directory.path}/`.startsWith(`${moved.path}/`)) throw errno('EINVAL', from)
    if (replaced && !isExchange) {
      if (!replaced.entries !== !moved.entries) throw errno(moved.entries ? 'ENOTDIR' : 'EISDIR', to)
      if (replaced.entries?.size) throw errno('ENOTEMPTY', to)
      replaced.remove()
    }
    source.directory.entries!.delete(source.name)
    source.directory.touch()
    target.directory.link(target.name, moved).touch(false)
    if (isExchange) source.directory.link(source.name, replaced!).touch(false)
  }
}
