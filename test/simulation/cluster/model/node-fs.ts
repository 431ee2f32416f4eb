// The functions of node:fs on the files of a run. The callbacks, promises, handles and streams use the synchronous ones.
import fs from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { BLOCK_BYTES, errno, type FileSystem, type Inode } from './file-system.js'

/** The directory of a run. It does not exist on the machine. */
export const ROOT = '/simulated'
/** The paths that the simulation answers: its directory, and those by which the daemon examines its host. */
const SIMULATED = /^\/(simulated|proc|sys|dev\/(btrfs|loop)-control|usr\/local\/sbin)(\/|$)/
/** Above any descriptor of the process. */
const FIRST_FD = 2 ** 30
/** The link to an open file in /proc. */
const OWN_DESCRIPTOR = /^\/proc\/\d+\/fd\/(\d+)/

/** Replaces a function of a module for the time of a run. */
export type Replace = (object: object, name: string, wrap: (real: AnyFunction) => AnyFunction) => void
// biome-ignore lint/suspicious/noExplicitAny: it stands for all overloads of Node's functions
export type AnyFunction = (...args: any[]) => any

/** What asynchronous calls and generated files need from the simulation. */
export interface FileHooks {
  /** Returns what a call has to wait for, if anything. */
  delay(call: string, path: string): Promise<void> | null
  /** The contents of a file that the kernel generates; null for any other. */
  generate(path: string): string | null
}

type Options = Record<string, unknown> | string | null | undefined
type Target = string | number

interface OpenFile {
  readonly inode: Inode
  readonly path: string
  readonly flags: number
  position: number
}

const { O_APPEND, O_CREAT, O_EXCL, O_NOFOLLOW, O_RDWR, O_TRUNC, O_WRONLY, S_IFDIR, S_IFLNK, S_IFREG } = fs.constants
const TYPE_BITS = { directory: S_IFDIR, file: S_IFREG, symlink: S_IFLNK }
/** The values of UV_DIRENT_*. */
const DIRENT_TYPES = { file: 1, directory: 2, symlink: 3 }
const EXT4 = 0xef53
const UMASK = 0o022

const optionsOf = (given: Options): Record<string, unknown> =>
  typeof given === 'string' ? { encoding: given } : (given ?? {})

const encoded = (bytes: Buffer, { encoding }: Record<string, unknown>, fallback: string): string | Buffer =>
  (encoding ?? fallback) === 'buffer' ? Buffer.from(bytes) : bytes.toString((encoding ?? fallback) as BufferEncoding)

const bytesOf = (data: string | Uint8Array, options: Options): Buffer =>
  typeof data === 'string' ? Buffer.from(data, optionsOf(options).encoding as BufferEncoding) : Buffer.from(data)

function flagsOf(flags: string | number): number {
  if (typeof flags === 'number') return flags
  const access = flags.includes('+') ? O_RDWR : flags.includes('r') ? 0 : O_WRONLY
  const creation = flags.includes('w') ? O_CREAT | O_TRUNC : flags.includes('a') ? O_CREAT | O_APPEND : 0
  return access | creation | (flags.includes('x') ? O_EXCL : 0)
}

const STATS_PROTOTYPE = Object.create(fs.Stats.prototype, {
  mtime: {
    get(this: fs.Stats) {
      return new Date(this.mtimeMs)
    },
  },
})

function statsOf(inode: Inode, options: Options): fs.Stats {
  const stats = Object.create(STATS_PROTOTYPE)
  stats.dev = inode.device.id
  stats.ino = inode.number
  stats.mode = TYPE_BITS[inode.type] | inode.mode
  stats.nlink = 1
  stats.uid = inode.uid
  stats.gid = inode.gid
  stats.rdev = 0
  stats.size = inode.sizeBytes
  stats.blksize = BLOCK_BYTES
  stats.blocks = inode.allocatedBytes / 512
  stats.atimeMs = stats.mtimeMs = inode.mtimeMs
  stats.ctimeMs = inode.ctimeMs
  stats.birthtimeMs = inode.birthtimeMs
  if (optionsOf(options).bigint) for (const name of ['dev', 'ino', 'rdev', 'size']) stats[name] = BigInt(stats[name])
  return stats
}

/** The synchronous functions, by their names without "Sync". Their paths are absolute strings. */
function functionsOn(files: FileSystem, open: Map<number, OpenFile>, hooks: FileHooks): Record<string, AnyFunction> {
  const fileOf = (fd: number): OpenFile => {
    if (!open.has(fd)) throw errno('EBADF')
    return open.get(fd)!
  }
  const inodeOf = (target: Target, follows = true): Inode =>
    typeof target === 'number' ? fileOf(target).inode : files.get(target, follows)
  const openFile = (path: string, flags: number, mode?: unknown): OpenFile => {
    const { directory, name, inode: found } = files.locate(path, !(flags & O_NOFOLLOW))
    if (found ? flags & O_EXCL : !(flags & O_CREAT)) throw errno(found ? 'EEXIST' : 'ENOENT', path)
    if (found?.type === 'symlink') throw errno('ELOOP', path)
    if (found?.entries && flags & (O_WRONLY | O_RDWR)) throw errno('EISDIR', path)
    const inode = found ?? Object.assign(directory.create(name, 'file'), { mode: Number(mode ?? 0o666) & ~UMASK })
    if (flags & O_TRUNC) inode.truncate(0)
    return { inode, path, flags, position: 0 }
  }
  const write = (file: OpenFile, bytes: Buffer, position?: number | null): number => {
    const { inode, flags } = file
    if (!(flags & (O_WRONLY | O_RDWR))) throw errno('EBADF')
    const at = flags & O_APPEND ? inode.sizeBytes : (position ?? file.position)
    const data = Buffer.alloc(Math.max(inode.sizeBytes, at + bytes.length))
    data.set(inode.data)
    data.set(bytes, at)
    inode.write(data)
    if (typeof position !== 'number') file.position = at + bytes.length
    return bytes.length
  }
  const writeFile = (flag: string) => (target: Target, data: string | Uint8Array, options: Options) => {
    const { flag: given = flag, mode } = optionsOf(options)
    const file = typeof target === 'number' ? fileOf(target) : openFile(target, flagsOf(given as string), mode)
    write(file, bytesOf(data, options))
  }
  const stat = (follows: boolean) => (target: Target, options: Options) =>
    optionsOf(options).throwIfNoEntry === false && !files.find(String(target), follows)
      ? undefined
      : statsOf(inodeOf(target, follows), options)
  const change = (target: Target, fields: Partial<Inode>, follows = true): void =>
    Object.assign(inodeOf(target, follows), fields).touch(false)
  const entryAt = (path: string): Inode => {
    const { directory, name } = files.locate(path, false)
    if (!directory.entries!.has(name)) throw errno('ENOENT', path)
    return directory.entries!.get(name)!
  }
  const readdir = (path: string, given: Options): unknown[] => {
    const [directory, options] = [files.get(path), optionsOf(given)]
    if (!directory.entries) throw errno('ENOTDIR', path)
    const entries = [...(options.recursive ? directory.walk() : directory.entries)]
    return entries
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([name, { type, name: base }]) =>
        options.withFileTypes
          ? Reflect.construct(fs.Dirent, [
              encoded(Buffer.from(base), options, 'utf8'),
              DIRENT_TYPES[type],
              dirname(join(path, name)),
            ])
          : encoded(Buffer.from(name), options, 'utf8'),
      )
  }
  const copy = (from: string, to: string, follows: boolean): Inode => {
    const [source, { directory, name, inode }] = [files.get(from, follows), files.locate(to)]
    return (inode ?? directory.create(name, source.type)).copyFrom(source)
  }
  const chmod = (target: Target, mode: number): void => change(target, { mode: mode & 0o7777 })
  const chown = (target: Target, uid: number, gid: number): void => change(target, { uid, gid })
  const truncate = (target: Target, bytes = 0): void => inodeOf(target).truncate(bytes)
  const utimes = (target: Target, _: unknown, time: Date | number): void =>
    change(target, { mtimeMs: typeof time === 'number' ? time * 1000 : time.getTime() })
  return {
    ...{ chmod, fchmod: chmod, chown, fchown: chown, truncate, ftruncate: truncate, utimes, futimes: utimes, readdir },
    ...{ stat: stat(true), fstat: stat(true), lstat: stat(false), fsync: fileOf, fdatasync: fileOf },
    ...{ writeFile: writeFile('w'), appendFile: writeFile('a') },
    lchown: (path, uid, gid) => change(path, { uid, gid }, false),
    exists: (path) => files.find(path) !== null,
    access: (path) => void files.get(path),
    realpath: (path) => files.get(path) && `/${files.locate(path).names.join('/')}`,
    rename: (from, to) => files.rename(from, pathOf(to)),
    copyFile: (from, to) => copy(from, pathOf(to), true).touch(),
    cp: (from, to) => void (files.makeDirectory(dirname(pathOf(to))) && copy(from, pathOf(to), false)),
    close: (fd) => void (fileOf(fd) && open.delete(fd)),
    open(path, flags, mode) {
      const fd = FIRST_FD + files.nextNumber()
      open.set(fd, openFile(path, flagsOf(flags ?? 'r'), mode))
      return fd
    },
    read(fd, buffer: Uint8Array, ...rest) {
      const given = typeof rest[0] === 'object' ? rest[0] : { offset: rest[0], length: rest[1], position: rest[2] }
      const [file, offset] = [fileOf(fd), given?.offset ?? 0]
      if (file.inode.entries) throw errno('EISDIR', file.path)
      const isAtPosition = typeof given?.position === 'number' && given.position >= 0
      const at = isAtPosition ? given.position : file.position
      const count = Math.max(0, Math.min(given?.length ?? buffer.length - offset, file.inode.sizeBytes - at))
      buffer.fill(0, offset, offset + count).set(file.inode.data.subarray(at, at + count), offset)
      if (!isAtPosition) file.position += count
      return count
    },
    write(fd, data, offset, length, position) {
      if (typeof data === 'string') return write(fileOf(fd), Buffer.from(data), offset)
      return write(
        fileOf(fd),
        Buffer.from(data)
          .subarray(offset ?? 0)
          .subarray(0, length ?? undefined),
        position,
      )
    },
    writev: (fd, buffers, position) => write(fileOf(fd), Buffer.concat(buffers), position),
    readFile(target, options) {
      const generated = hooks.generate(target)
      if (generated !== null) return encoded(Buffer.from(generated), optionsOf(options), 'buffer')
      const { entries, data, holeBytes, sizeBytes } = inodeOf(target)
      if (entries) throw errno('EISDIR', target)
      return encoded(holeBytes > 0 ? Buffer.concat([data], sizeBytes) : data, optionsOf(options), 'buffer')
    },
    mkdir(path, given) {
      const { recursive, mode = 0o777 } = typeof given === 'number' ? { recursive: false, mode: given } : (given ?? {})
      if (!recursive) {
        const { directory, name } = files.locate(path, false)
        directory.create(name, 'directory').mode = mode & ~UMASK
        return undefined
      }
      const missing: string[] = []
      for (let above = path; !files.find(above); above = dirname(above)) missing.push(above)
      files.makeDirectory(path)
      for (const made of missing) files.get(made).mode = mode & ~UMASK
      return missing.at(-1)
    },
    mkdtemp(prefix) {
      const path = prefix + String(files.nextNumber()).padStart(6, '0')
      files.makeDirectory(path).mode = 0o700
      return path
    },
    opendir(path, options) {
      const entries = readdir(path, { withFileTypes: true }) as { name: unknown }[]
      for (const entry of entries) entry.name = encoded(Buffer.from(entry.name as string), optionsOf(options), 'utf8')
      const readSync = (): unknown => entries.shift() ?? null
      return {
        ...{ path, readSync, read: async () => readSync(), closeSync() {}, close: async () => {} },
        async [Symbol.asyncDispose]() {},
        async *[Symbol.asyncIterator]() {
          yield* entries.splice(0)
        },
      }
    },
    symlink(path, target) {
      const { directory, name } = files.locate(path, false)
      directory.create(name, 'symlink').data = Buffer.from(target)
    },
    readlink(path, options) {
      const { type, data } = files.get(path, false)
      if (type !== 'symlink') throw errno('EINVAL', path)
      return encoded(data, optionsOf(options), 'utf8')
    },
    unlink(path) {
      if (entryAt(path).entries) throw errno('EISDIR', path)
      entryAt(path).remove()
    },
    rmdir(path) {
      const { entries } = entryAt(path)
      if (entries?.size !== 0) throw errno(entries ? 'ENOTEMPTY' : 'ENOTDIR', path)
      entryAt(path).remove()
    },
    rm(path, options) {
      if (options?.force && !files.find(path, false)) return
      if (entryAt(path).entries && !options?.recursive) throw errno('EISDIR', path)
      entryAt(path).remove()
    },
    statfs(path) {
      const { sizeBytes, freeBytes } = files.get(path).device
      const bfree = Math.floor(freeBytes / BLOCK_BYTES)
      const inodes = { files: 2 ** 24, ffree: 2 ** 24 }
      return { type: EXT4, bsize: BLOCK_BYTES, blocks: sizeBytes / BLOCK_BYTES, bfree, bavail: bfree, ...inodes }
    },
  }
}

/** A relative path begins at `process.cwd()`. */
function pathOf(given: unknown): string {
  const path = given instanceof URL ? fileURLToPath(given) : String(given)
  return path.startsWith('/') ? path : resolve(path)
}

/** Makes node:fs use `files` for the paths of the simulation, and for the descriptors that it has opened. */
export function replaceFs(replace: Replace, files: FileSystem, hooks: FileHooks): void {
  const open = new Map<number, OpenFile>()
  const functions = functionsOn(files, open, hooks)
  const run = (name: string, args: unknown[]): unknown => {
    if (!functions[name]) throw new TypeError(`fs.${name} is not simulated`)
    return functions[name](...args)
  }
  const runLater = async (name: string, args: unknown[]): Promise<unknown> => {
    const delay = hooks.delay(name, open.get(args[0] as number)?.path ?? String(args[0]))
    if (delay) await delay
    return run(name, args)
  }
  const route = (module: object, key: string, name: string, simulated: (args: unknown[]) => unknown): void => {
    if (typeof Reflect.get(module, key) !== 'function') return
    replace(module, key, (real) => {
      const routed = (...args: unknown[]): unknown => {
        const [first, ...rest] = name === 'symlink' ? [args[1], args[0], ...args.slice(2)] : args
        if (typeof first === 'number') return first >= FIRST_FD ? simulated(args) : real(...args)
        const { fd = 0 } = (first ?? {}) as { fd?: number }
        if (fd >= FIRST_FD) return simulated([fd, ...rest])
        const path = pathOf(first).replace(OWN_DESCRIPTOR, (link, number) => open.get(Number(number))?.path ?? link)
        return SIMULATED.test(path) ? simulated([path, ...rest]) : real(...args)
      }
      return Object.assign(routed, name === 'realpath' && { native: routed })
    })
  }
  const handleOf = (fd: number): object => {
    const call =
      (name: string) =>
      (...args: unknown[]) =>
        runLater(name, [fd, ...args])
    const close = async (): Promise<void> => void open.delete(fd)
    const names = ['readFile', 'writeFile', 'appendFile', 'stat', 'truncate', 'chmod', 'chown', 'utimes']
    return {
      ...Object.fromEntries(names.map((name) => [name, call(name)])),
      ...{ fd, sync: call('fsync'), datasync: call('fdatasync') },
      read: async (buffer: Buffer, ...rest: unknown[]) => ({ bytesRead: await call('read')(buffer, ...rest), buffer }),
      write: async (buffer: Buffer, ...rest: unknown[]) => ({
        bytesWritten: await call('write')(buffer, ...rest),
        buffer,
      }),
      close,
      [Symbol.asyncDispose]: close,
      createReadStream: (options: object) => fs.createReadStream('', { ...options, fd }),
      createWriteStream: (options: object) => fs.createWriteStream('', { ...options, fd }),
    }
  }
  for (const name of Object.keys(fs).flatMap((key) => (key.endsWith('Sync') ? key.slice(0, -4) : []))) {
    route(fs, `${name}Sync`, name, (args) => run(name, args))
    route(fs, name, name, (args) => {
      const callback = (typeof args.at(-1) === 'function' ? args.pop() : () => {}) as AnyFunction
      runLater(name, args).then((result) => callback(null, result, args[1]), callback)
    })
    route(fs.promises, name, name, (args) =>
      name === 'open' ? runLater(name, args).then((fd) => handleOf(fd as number)) : runLater(name, args),
    )
  }
  const { read } = fs as { read: AnyFunction }
  Reflect.set(
    read,
    promisify.custom,
    (...args: unknown[]) =>
      new Promise((resolve, reject) =>
        read(...args, (e: unknown, bytesRead: number) => (e ? reject(e) : resolve({ bytesRead, buffer: args[1] }))),
      ),
  )
}
