// The commands of shoal-layer (native/layer) that work on volumes.
import { posix } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { parseArgs } from 'node:util'
import { gunzipSync } from 'node:zlib'
import { extract } from 'tar-stream'
import { Btrfs } from './btrfs.js'
import { writeTar } from './engine/layers.js'
import { errno, type Inode } from './file-system.js'
import type { Invocation } from './kernel.js'

const VERSION_XATTR = 'trusted.shoal.source'
const VALUE_OPTIONS = ['root', 'source', 'options', 'name', 'timeout', 'to', 'path']
const OPTIONS = Object.fromEntries(VALUE_OPTIONS.map((name) => [name, { type: 'string' } as const]))

interface Command extends Invocation {
  readonly options: Readonly<Record<'root' | 'source' | 'options' | 'name' | 'to', string>> & {
    readonly path?: string
    readonly 'read-only'?: boolean
  }
  readonly paths: readonly string[]
}

const sum = (root: Inode | null, bytesOf: (file: Inode) => number): number | null =>
  root && [...root.walk()].reduce((bytes, [, inode]) => bytes + (inode.type === 'file' ? bytesOf(inode) : 0), 0)

function imageOf({ files, options }: Command): Btrfs {
  const image = Btrfs.in(files.get(options.source))
  if (!image) throw errno('EINVAL', options.source)
  return image
}

const nothing = (): void => {}

/** The simulated commands of shoal-layer. Each returns its result, if it has one. */
const COMMANDS: Readonly<Record<string, (command: Command) => unknown>> = {
  ...{ 'loop-grow': nothing, 'loop-nodiscard': nothing, 'loop-remove': nothing, 'set-received': nothing },
  ...{ apply, batch },
  pack({ files, options, stdout }) {
    const top = files.get(options.path ?? '', false, files.get(options.root))
    // The name "." stays the first part of each entry's name.
    const prefix = options.name === '.' ? '/.' : ''
    const entries = [['', top] as const, ...top.walk()].map(([path, { type, data, mode, uid, gid }]) => ({
      ...{ name: prefix + posix.join('/', options.name ?? '', path), type, mode, uid, gid },
      ...(type === 'symlink' ? { linkname: data.toString(), data: Buffer.alloc(0) } : { data }),
    }))
    stdout.write(writeTar(entries))
  },
  sync: ({ files, options }) => files.get(options.root) && { elapsedMs: 0 },
  'wait-deleted': () => ({ elapsedMs: 0 }),
  nocow: () => ({ isCopyOnWrite: false }),
  usage: ({ files, paths }) => ({ bytes: paths.map((path) => sum(files.find(path), (file) => file.sizeBytes)) }),
  allocated: ({ files, paths }) => ({
    bytes: paths.map((path) => sum(files.find(path), (file) => file.allocatedBytes)),
  }),
  copy: ({ files, options }) => void files.makeDirectory(options.to, files.get(options.root)),
  exchange: ({ files, options }) => files.rename(options.source, options.root, { isExchange: true }),
  async remove({ files, options, paths, step }) {
    for (const path of options.root ? [options.root] : paths) {
      const root = files.find(path, false)
      for (const entry of [...(root?.entries?.values() ?? [])]) {
        entry.remove()
        await step()
      }
      root?.remove()
    }
  },
  'get-version'({ files, paths, stdout }) {
    for (const path of paths) stdout.write(`${files.find(path, false)?.attributes[VERSION_XATTR] ?? ''}\n`)
  },
  'set-version'({ files, options }) {
    const directory = files.get(options.root, false)
    // A record is too long for the inode.
    if (!directory.attributes[VERSION_XATTR]) directory.device.allocate(options.options.length)
    directory.attributes = { ...directory.attributes, [VERSION_XATTR]: options.options }
    directory.touch(false)
  },
  snapshot({ files, options }) {
    const source = files.get(options.source)
    Btrfs.of(source).snapshot(source, files.get(options.root), options.name, options['read-only'])
    return { pausedMs: 0 }
  },
  unchanged({ files, options }) {
    const source = files.get(options.source)
    return { isUnchanged: Btrfs.of(source).isUnchanged(source, files.get(options.root)) }
  },
  'delete-subvolume'({ files, options }) {
    const root = files.get(posix.join(options.root, options.name))
    if (Btrfs.of(root).subvolume(root)) root.remove()
  },
  'loop-mount'(command) {
    const [point, image] = [command.files.get(command.options.root), imageOf(command)]
    if (point.device === image) throw errno('EBUSY', command.options.root)
    point.mounted = image.root
    command.disk.loopMounts.set(point, image)
  },
  umount({ files, options, disk }) {
    const { directory, name } = files.locate(options.root)
    disk.unmount(directory.entries!.get(name)!)
  },
  'loop-trim'(command) {
    const { file, sizeBytes, freeBytes } = imageOf(command)
    file.reservedBytes = sizeBytes - freeBytes
  },
  async 'loop-view'(command) {
    const { files, pid, stdin, stdout } = command
    const descriptor = files.makeDirectory(`/proc/${pid}/fd/3`)
    descriptor.mounted = imageOf(command).root
    stdout.write('{"root":3}\n')
    await buffer(stdin)
    descriptor.mounted = null
  },
}

/** Unpacks a plain tar, which may be compressed with gzip. Each entry is one step. */
async function apply({ files, options, stdin, step }: Command): Promise<object> {
  const [input, archive] = [await buffer(stdin), extract()]
  const root = files.makeDirectory(options.path ?? '', files.get(options.root))
  archive.end(input[0] === 0x1f && input[1] === 0x8b ? gunzipSync(input) : input)
  const result = { entries: 0, sizeBytes: 0 }
  try {
    for await (const entry of archive) {
      const { name, type, linkname, mode = 0, uid = 0, gid = 0, mtime } = entry.header
      const [path, data] = [posix.join('/', name), await buffer(entry)]
      await step()
      files.makeDirectory(posix.dirname(path), root)
      const place = files.locate(path, false, root)
      if (type !== 'directory') place.inode?.remove()
      let inode: Inode
      if (type === 'directory') inode = files.makeDirectory(path, root)
      else if (type === 'file') inode = files.writeFile(path, data, root)
      else if (type === 'link') inode = place.directory.copyEntry(place.name, files.get(linkname!, false, root))
      else if (type === 'symlink')
        inode = Object.assign(place.directory.create(place.name, type), { data: Buffer.from(linkname!) })
      else continue
      Object.assign(inode, { mode: mode & 0o7777, uid, gid, mtimeMs: mtime?.getTime() ?? 0 })
      result.entries++
      result.sizeBytes += data.length
    }
  } catch (error) {
    // An archive that is cut off or damaged.
    throw error instanceof TypeError
      ? error
      : Object.assign(error as Error, { code: (error as NodeJS.ErrnoException).code ?? 'EINVAL' })
  }
  return result
}

/** Runs the requests on the standard input, one after the other (native/layer/batch.c). Each is one step. */
async function batch(invocation: Invocation): Promise<void> {
  const { stdin, stdout, step } = invocation
  let unread = Buffer.alloc(0)
  for await (const chunk of stdin) {
    unread = Buffer.concat([unread, chunk])
    while (unread.length >= 12 && unread.length >= 12 + unread.readUInt32LE(4)) {
      const [id, end] = [unread.readUInt32LE(0), 12 + unread.readUInt32LE(4)]
      const args = unread.toString('utf8', 12, end - 1).split('\0')
      unread = unread.subarray(end)
      await step()
      const [status, report] = await layerTool({ ...invocation, args }).then(
        (text) => [0, text] as const,
        (error: NodeJS.ErrnoException) => (error.code ? ([1, error.message] as const) : Promise.reject(error)),
      )
      stdout.write(Buffer.from(new Uint32Array([id, status, Buffer.byteLength(report)]).buffer))
      stdout.write(report)
    }
  }
}

/** Simulates shoal-layer. The last line of its output is its result or its error, as JSON. */
export async function layerTool(invocation: Invocation): Promise<string> {
  const [name = '', ...args] = invocation.args
  if (!COMMANDS[name]) throw new TypeError(`shoal-layer ${name} is not simulated`)
  const { values, positionals } = parseArgs({ args, options: OPTIONS, strict: false })
  try {
    const options = values as unknown as Command['options']
    return JSON.stringify((await COMMANDS[name]({ ...invocation, options, paths: positionals })) ?? {})
  } catch (caught) {
    const error = caught as NodeJS.ErrnoException
    throw error.code
      ? Object.assign(error, { message: JSON.stringify({ errno: error.code, message: error.message }) })
      : error
  }
}
