import { type ChildProcessByStdio, type StdioOptions, spawn } from 'node:child_process'
import type { Socket } from 'node:net'
import { createInterface } from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import { type ErrorKind, notFound, ShoalError, type UserMaps, withMounter } from '../../common/index.js'

/** What `apply` and `pack` print (native/layer). */
export interface LayerResult {
  readonly diffId: string
  readonly tarBytes: number
  /** Sum of the files' bytes. */
  readonly sizeBytes: number
  readonly compressedDigest: string
  readonly compressedBytes: number
  readonly compression: 'gzip' | 'zstd' | 'none' | 'other'
  readonly entries: number
}

/** What apply prints. */
export interface AppliedLayer extends LayerResult {
  /**
   * The length of the list of directories that no entry has described. Each name ends with a zero byte; the root's is
   * empty.
   */
  readonly impliedBytes: number
}

/** The ids of an owner. */
export interface Owner {
  readonly uid: number
  readonly gid: number
}

/** A connection with an unread HTTP response that carries the blob's bytes after the partial download. */
export interface PendingResponse {
  readonly connection: Socket
  /** The size of the whole blob, in bytes. */
  readonly sizeBytes: number
  /** How long the connection may be silent, in ms, before it counts as broken. */
  readonly idleMs: number
}

/** How a layer or a tar is unpacked. */
export interface ApplyOptions {
  readonly root: string
  /** A directory below the root; only in plain mode. */
  readonly path?: string
  /** The absolute path of a file that keeps the stream. */
  readonly blob?: string
  /** The name that the blob gets if it has this digest. */
  readonly keep?: { readonly digest: string; readonly path: string }
  /** Whether `root` and its parent directory have to be made. */
  readonly makesRoot?: boolean
  /** Whether to continue after what the blob's file contains. */
  readonly resume?: boolean
  /** A connection that brings the blob. The caller writes what it does not bring, from `received` on. */
  readonly answer?: PendingResponse | null
  /** Whether to keep gzip and zstd as they come, and to pack everything else with gzip. */
  readonly recompress?: boolean
  /** The absolute path of a file for the list of directories that no entry has described. */
  readonly implied?: string
  /** Whether the tree is taken as it is, so that names with ".wh." have no meaning. */
  readonly plain?: boolean
  /** Whether a name that leads out of the root begins at the root, as an absolute one does. */
  readonly contain?: boolean
  /** Leaves the result's digests empty, which saves most of the CPU time. */
  readonly skipsDigests?: boolean
  readonly keepOwner?: boolean
  /** The owner of everything, whatever the tar says. */
  readonly owner?: Owner
  readonly noOverwriteDir?: boolean
  /** Whether the directory at `path` keeps its owner and mode if the tar has an entry ".". */
  readonly keepsTarget?: boolean
  /** The mount namespace of the tree, whose mount points must not be replaced. */
  readonly mountNamespace?: string
  readonly bytesMax?: number
  readonly entriesMax?: number
  /** The tree shows the ids of this user namespace, and the tar has those inside it. */
  readonly users?: UserMaps | null
}

const KINDS: Readonly<Record<string, ErrorKind>> = {
  EINVAL: 'invalid',
  EFBIG: 'invalid',
  EISDIR: 'invalid',
  ENOTDIR: 'invalid',
  ELOOP: 'invalid',
  ENAMETOOLONG: 'invalid',
  ENOENT: 'notFound',
  // The path is a mount point, or somebody is writing to it.
  EEXIST: 'conflict',
  ENOTEMPTY: 'conflict',
  EBUSY: 'conflict',
  ENOSPC: 'unavailable',
  EDQUOT: 'unavailable',
}

/** How many trees one process measures or removes, so that its arguments and its result stay short. */
const TREES_MAX = 400

/** How much of the standard error is kept, in bytes. The result line is short. */
const STDERR_BYTES_MAX = 64 * 1024

/** A running shoal-layer. `write` sends it input, and `finish` ends that. */
export class LayerProcess {
  readonly #child: ChildProcessByStdio<Writable, Readable, Readable>
  readonly #done: Promise<Record<string, unknown>>
  /** Wakes a writer that waits. */
  #wake: () => void = () => {}

  /** `connection`: becomes its descriptor 3. */
  constructor(tool: string, args: readonly string[], connection?: Socket) {
    const stdio: StdioOptions = ['pipe', 'pipe', 'pipe', ...(connection ? [connection] : [])]
    this.#child = spawn(tool, args, { stdio }) as ChildProcessByStdio<Writable, Readable, Readable>
    // EPIPE means that it has stopped reading. Its last line says why.
    this.#child.stdin
      .on('error', () => {})
      .on('drain', () => this.#wake())
      .on('close', () => this.#wake())
    let stderr = ''
    this.#child.stderr.setEncoding('utf8').on('data', (text: string) => {
      stderr = (stderr + text).slice(-STDERR_BYTES_MAX)
    })
    this.#done = new Promise((resolve, reject) => {
      this.#child.on('error', (cause) =>
        reject(
          new ShoalError(
            'internal',
            'layerTool',
            `cannot start ${tool}: ${cause.message}; is the native part built?`,
            { tool },
            { cause },
          ),
        ),
      )
      this.#child.on('close', (code, signal) => {
        const outcome = readOutcome(args[0] ?? '', stderr, code, signal)
        if (outcome instanceof Error) reject(outcome)
        else resolve(outcome)
      })
    })
    // Whoever awaits `done` sees the failure. Until then, it must not count as unhandled.
    this.#done.catch(() => {})
  }

  get pid(): number {
    return this.#child.pid ?? 0
  }

  get stdout(): Readable {
    return this.#child.stdout
  }

  get stdin(): Writable {
    return this.#child.stdin
  }

  /** Sets whether this process keeps the event loop alive, as it does at first. */
  keepAlive(isKept: boolean): void {
    const { stdin, stdout, stderr } = this.#child
    for (const handle of [this.#child, stdin, stdout, stderr]) process[isKept ? 'ref' : 'unref'](handle)
  }

  /** The process's result. Rejects with the error that it has reported. */
  get done(): Promise<Record<string, unknown>> {
    return this.#done
  }

  /**
   * Resolves when the connection that was passed on brings no more, with the number of the blob's bytes that are there
   * then. If the process ends before, rejects with the error that it has reported.
   */
  async received(onBytes: (bytes: number) => void): Promise<number> {
    try {
      for await (const line of createInterface({ input: this.stdout })) {
        const [bytes, isLast] = line.split(' ')
        onBytes(Number(bytes))
        if (isLast) return Number(bytes)
      }
    } finally {
      // The process is gone when its output was read to the end.
      this.stdout.resume()
    }
    await this.#done
    throw endedEarly()
  }

  /**
   * Resolves when there is room for more. If the process ends before its input does, rejects with the error that it has
   * reported.
   */
  write(chunk: Uint8Array): Promise<void> {
    return this.writeAll([chunk])
  }

  /** The same for several chunks, in one system call. */
  async writeAll(chunks: readonly Uint8Array[]): Promise<void> {
    const { stdin } = this.#child
    stdin.cork()
    const hasRoom = stdin.destroyed || chunks.map((c) => stdin.write(c)).at(-1)
    stdin.uncork()
    if (!hasRoom)
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
    if (!stdin.destroyed) return
    await this.#done
    throw endedEarly()
  }

  /** Writes everything, and then awaits the result. */
  async consume(source: AsyncIterable<Uint8Array>): Promise<Record<string, unknown>> {
    try {
      for await (const chunk of source) await this.write(chunk)
    } catch (e) {
      await this.kill()
      throw e
    }
    return this.finish()
  }

  finish(): Promise<Record<string, unknown>> {
    this.#child.stdin.end()
    return this.#done
  }

  /** Kills the process, and resolves when it is gone. */
  async kill(): Promise<void> {
    this.#child.kill('SIGKILL')
    // A destination that takes no more would pause the output again, and its end would never be read.
    this.#child.stdout.unpipe().resume()
    await this.#done.catch(() => {})
  }
}

const endedEarly = (): ShoalError =>
  new ShoalError('internal', 'layerTool', 'the layer tool exited before reading its input')

/** Reads the result from the end of a process's standard error. */
export function readOutcome(
  command: string,
  stderr: string,
  code: number | null,
  signal: NodeJS.Signals | null,
): Record<string, unknown> | ShoalError {
  const last = stderr.trimEnd().split('\n').at(-1) ?? ''
  let report: Record<string, unknown> | null = null
  try {
    report = JSON.parse(last) as Record<string, unknown>
  } catch {
    // There is no report: the process was killed or has crashed. The error below contains whatever it printed.
  }
  if (code === 0 && report) return report
  if (report && typeof report.message === 'string') {
    const errno = String(report.errno ?? '')
    const path = String(report.path ?? '')
    return new ShoalError(
      KINDS[errno] ?? 'internal',
      'layerTool',
      path ? `${report.message} (${path})` : report.message,
      { command, path, errno },
    )
  }
  return new ShoalError(
    'internal',
    'layerTool',
    `shoal-layer ${command} ended by ${signal ?? `status ${code}`}: ${last}`,
    {
      command,
    },
  )
}

/** The commands of native/layer. */
export class LayerTool {
  #measuring: {
    readonly root: string
    readonly resolve: (bytes: number) => void
    readonly reject: (error: unknown) => void
  }[] = []
  #removing: { readonly root: string; readonly resolve: () => void; readonly reject: (error: unknown) => void }[] = []

  constructor(readonly path: string) {}

  start(command: string, args: readonly string[], connection?: Socket): LayerProcess {
    return new LayerProcess(this.path, [command, ...args], connection)
  }

  apply(o: ApplyOptions): LayerProcess {
    return this.start('apply', applyArgs(o), o.answer?.connection)
  }

  /** Packs an overlay's upper directory as a gzipped layer in a file. */
  async packLayer(upper: string, blob: string): Promise<LayerResult> {
    return (await this.run('pack', ['--root', upper, '--overlay', '--gzip', '--blob', blob])) as unknown as LayerResult
  }

  /**
   * Packs a tree as a plain tar on the process's standard output. `done` tells whether it is complete. `name`: replaces
   * the path in it. `emptied`: directories in `path` whose contents are left out.
   */
  packTree(
    root: string,
    path = '',
    name?: string,
    users?: UserMaps | null,
    emptied: readonly string[] = [],
  ): LayerProcess {
    const named = name === undefined ? [] : ['--name', name]
    const p = this.start('pack', ['--root', root, '--path', path, ...named, ...idArgs(users), '--', ...emptied])
    p.stdin.end()
    return p
  }

  /**
   * Copies a file, or what is in a directory (`name` ""), from one tree into a directory of another. Paths are below
   * the roots, and links on the way stay inside them.
   */
  async copyTree(
    from: { readonly root: string; readonly path: string; readonly name: string },
    to: { readonly root: string; readonly path: string; readonly owner?: Owner; readonly users?: UserMaps | null },
  ): Promise<void> {
    await this.#pipe(this.packTree(from.root, from.path, from.name), this.apply({ ...to, plain: true }))
  }

  /** Applies a layer, in its form on disk, to a merged tree. What it hides is removed. */
  async flattenLayer(layer: string, root: string): Promise<void> {
    const packer = this.start('pack', ['--root', layer, '--overlay'])
    packer.stdin.end()
    await this.#pipe(packer, this.start('apply', ['--root', root, '--flatten']))
  }

  async #pipe(packer: LayerProcess, applier: LayerProcess): Promise<void> {
    try {
      await Promise.all([packer.done, applier.consume(packer.stdout)])
    } catch (caught) {
      await Promise.all([packer.kill(), applier.kill()])
      throw caught
    }
  }

  /**
   * The digest of a tree's names, modes, owners, attributes and contents, without times. `name`: stands for the path in
   * it.
   */
  async digestTree(root: string, path: string, name: string): Promise<string> {
    const args = ['--root', root, '--path', path, '--name', name, '--no-times', '--blob', '/dev/null']
    return ((await this.run('pack', args)) as unknown as LayerResult).diffId
  }

  /** Rejects if a container's root file system below `root` cannot be shown with these ids. */
  async checkIds(root: string, users: UserMaps): Promise<void> {
    await this.run('ids', ['--root', root, ...idArgs(withMounter(users))])
  }

  /** Whether a file is a tar, compressed or not, with anything in it. */
  async isTar(root: string, path: string): Promise<boolean> {
    return (await this.run('probe', ['--root', root, '--path', path])).isTar === true
  }

  async run(command: string, args: readonly string[]): Promise<Record<string, unknown>> {
    const p = this.start(command, args)
    p.stdout.resume()
    return p.finish()
  }

  /**
   * The bytes of a tree's files, each inode once. All trees that are asked for within one turn of the event loop are
   * measured by one process. @throws notFound `noTree` if the directory does not exist
   */
  usage(root: string): Promise<number> {
    return new Promise((resolve, reject) => {
      if (this.#measuring.length === 0) setImmediate(() => void this.#measure())
      this.#measuring.push({ root, resolve, reject })
    })
  }

  /**
   * Removes a tree; it need not exist. All trees that are named within one turn of the event loop are removed by one
   * process.
   */
  remove(root: string): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#removing.length === 0) setImmediate(() => void this.#removeAll())
      this.#removing.push({ root, resolve, reject })
    })
  }

  async #removeAll(): Promise<void> {
    const all = this.#removing
    this.#removing = []
    for (let at = 0; at < all.length; at += TREES_MAX) {
      const some = all.slice(at, at + TREES_MAX)
      const isDone = await this.run('remove', ['--', ...some.map((x) => x.root)]).then(
        () => true,
        () => false,
      )
      // A tree that cannot be removed must not keep the others.
      for (const x of some)
        if (isDone) x.resolve()
        else await this.run('remove', ['--root', x.root]).then(() => x.resolve(), x.reject)
    }
  }

  async #measure(): Promise<void> {
    const all = this.#measuring
    this.#measuring = []
    for (let at = 0; at < all.length; at += TREES_MAX) {
      const some = all.slice(at, at + TREES_MAX)
      try {
        const { bytes } = (await this.run('usage', ['--', ...some.map((x) => x.root)])) as { bytes: (number | null)[] }
        for (const [i, { root, resolve, reject }] of some.entries()) {
          const size = bytes[i]
          if (typeof size === 'number') resolve(size)
          else reject(notFound('noTree', `directory ${root} is gone`, { root }))
        }
      } catch (caught) {
        for (const x of some) x.reject(caught)
      }
    }
  }

  /**
   * Returns the result and everything that the process has written. The caller limits the size by the command's own
   * options.
   */
  async collect(
    command: string,
    args: readonly string[],
  ): Promise<{ result: Record<string, unknown>; output: Buffer }> {
    const p = this.start(command, args)
    const chunks: Buffer[] = []
    p.stdout.on('data', (c: Buffer) => chunks.push(c))
    const result = await p.finish()
    return { result, output: Buffer.concat(chunks) }
  }
}

const idArgs = (users: UserMaps | null | undefined): string[] =>
  users
    ? (['uids', 'gids'] as const).flatMap((ids) => [
        `--${ids}`,
        users[ids].map((r) => `${r.containerID}:${r.hostID}:${r.size}`).join(),
      ])
    : []

/** The arguments for the lower directories of an overlay. */
export const overlayArgs = (lower: readonly string[]): string[] => lower.flatMap((l) => ['--lower', l])

/** The arguments of `apply`. */
export function applyArgs(o: ApplyOptions): string[] {
  const args = ['--root', o.root]
  if (o.path !== undefined) args.push('--path', o.path)
  if (o.blob !== undefined) args.push('--blob', o.blob)
  if (o.implied !== undefined) args.push('--implied', o.implied)
  if (o.bytesMax !== undefined) args.push('--bytes-max', String(o.bytesMax))
  if (o.entriesMax !== undefined) args.push('--entries-max', String(o.entriesMax))
  if (o.keep) args.push('--expect', o.keep.digest, '--keep', o.keep.path)
  if (o.makesRoot) args.push('--make')
  if (o.resume) args.push('--resume')
  if (o.recompress) args.push('--recompress')
  if (o.plain) args.push('--plain')
  if (o.skipsDigests) args.push('--no-digest')
  if (o.contain) args.push('--contain')
  if (o.keepOwner === false) args.push('--no-owner')
  if (o.owner) args.push('--owner', `${o.owner.uid}:${o.owner.gid}`)
  if (o.noOverwriteDir) args.push('--no-overwrite-dir')
  if (o.keepsTarget) args.push('--keep-target')
  if (o.mountNamespace) args.push('--mount-namespace', o.mountNamespace)
  args.push(...idArgs(o.users))
  if (o.answer) args.push('--answer', String(o.answer.sizeBytes), '--idle', String(o.answer.idleMs))
  return args
}
