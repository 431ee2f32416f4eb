import { createHash, type Hash } from 'node:crypto'
import { type Codec, FileSync, type Method, Packet, PacketType } from '#proto/buildkit'
import type { CachedCopy, ReceiveOptions } from '../../build/client.js'
import { internal, invalid, type ShoalError } from '../../common/index.js'
import type { TarType } from '../../common/tar-writer.js'
import type { LayerTool } from '../../runtime/index.js'
import type { ClientCall, ClientConnection } from '../wire/connection.js'
import type { CallMetadata } from '../wire/duplex-call.js'
import type { FileKind } from '../wire/file-mode.js'
import { CachedList } from './cached-list.js'
import { type ChangeHandler, Changes } from './changes.js'
import { ContentCheck } from './content-check.js'
import { DiskQueue } from './disk-queue.js'
import { displayPath, type ListedEntry } from './file-list.js'
import { SmallTreeWriter } from './small-tree-writer.js'
import { TreeWriter } from './tree-writer.js'

/** How many file requests are pipelined, so that the client stays busy while a response is in flight. */
const REQUESTS_MAX = 2000
const REQUESTED_BYTES_MAX = 8 * 1024 * 1024
/** The most bytes of small files that are held in memory. Files may have grown a little since they were listed. */
const BUFFERED_BYTES_MAX = 8 * REQUESTED_BYTES_MAX
/** Larger files are requested last, one by one, and are written as they arrive. */
const SMALL_BYTES_MAX = 1024 * 1024

/** The tar types of files without contents. */
const SPECIAL: Partial<Record<FileKind, TarType>> = {
  link: 'link',
  pipe: 'pipe',
  character: 'character',
  block: 'block',
}

/** Leaves messages undecoded, since most of a list is only compared. */
const RAW_CODEC = { ...Packet, decode: (bytes: Uint8Array) => bytes } as unknown as Codec<Buffer>
const DIFF_COPY: Method<Packet, Buffer> = { ...FileSync.DiffCopy, response: RAW_CODEC }

type Options = Pick<ReceiveOptions, 'onBytes' | 'signal'> & {
  /** The directory for lists that do not fit into memory. */
  readonly scratchDir: string
}

/** Copies one of the client's directories into an empty one (`FileSync.DiffCopy`). */
export async function receiveFiles(
  connection: ClientConnection,
  metadata: CallMetadata,
  tool: LayerTool,
  o: Options & Pick<ReceiveOptions, 'into' | 'isReadOnce'>,
): Promise<void> {
  const copy: CachedCopy = { before: null, open: async () => ({ into: o.into, list: null }) }
  const call = connection.open(DIFF_COPY, metadata, o.signal)
  await new Transfer(call, new Changes(copy, null), tool, o, (into) => {
    const large = (): TreeWriter => new TreeWriter(tool, into)
    return o.isReadOnce ? new SmallTreeWriter(o.into, large) : large()
  }).run()
}

/**
 * Brings an earlier copy up to date. Only what differs is written. Returns false if nothing does.
 *
 * @throws notFound `noKeptList`; conflict `staleCopy`
 */
export async function updateFiles(
  connection: ClientConnection,
  metadata: CallMetadata,
  tool: LayerTool,
  copy: CachedCopy,
  o: Options,
): Promise<boolean> {
  const before = copy.before === null ? null : await CachedList.open(copy.before)
  try {
    const changes = new Changes(copy, before)
    const call = connection.open(DIFF_COPY, metadata, o.signal)
    await new Transfer(call, changes, tool, o, (into) => new TreeWriter(tool, into)).run()
    return !changes.isEmpty
  } finally {
    await before?.close()
  }
}

/** `isCached`: its contents are only hashed and compared, so its size does not matter. */
type WantedFile = ListedEntry & { readonly isCached?: boolean }

interface PendingFile {
  readonly hash: Hash | null
  readonly entry: ListedEntry
  /** The contents so far. It is empty for a large file, which is written as it arrives. */
  readonly pieces: Uint8Array[]
  bytes: number
}

/** Requests the contents of changed files and writes them. Only data in flight is held in memory. */
class Transfer implements ChangeHandler {
  readonly #writer: TreeWriter | SmallTreeWriter
  readonly #small: DiskQueue<WantedFile>
  readonly #large: DiskQueue<ListedEntry>
  /** Hard links are created last, since their targets may still be in flight. */
  readonly #hardLinks: DiskQueue<ListedEntry>
  readonly #pending = new Map<number, PendingFile>()
  readonly #contentCheck: ContentCheck
  #pendingBytes = 0
  /** Bytes of small files that are not complete. */
  #bufferedBytes = 0
  #isDone = false

  constructor(
    private readonly call: ClientCall<Packet, Buffer>,
    private readonly changes: Changes,
    tool: LayerTool,
    private readonly o: Options,
    writerFor: (into: () => Promise<string>) => TreeWriter | SmallTreeWriter,
  ) {
    this.#writer = writerFor(async () => (await changes.open()).into)
    this.#contentCheck = new ContentCheck(tool, changes.copy.layers ?? [])
    this.#small = new DiskQueue(o.scratchDir)
    this.#large = new DiskQueue(o.scratchDir)
    this.#hardLinks = new DiskQueue(o.scratchDir)
  }

  async run(): Promise<void> {
    try {
      for await (const messages of this.call) await this.#handleMessages(messages)
      if (!this.#isDone) throw internal('transferBroken', 'the client stopped in the middle of its files')
    } catch (caught) {
      this.call.cancel()
      await Promise.all([this.#writer.abandon(), this.#contentCheck.abandon()])
      this.o.signal.throwIfAborted()
      throw caught
    } finally {
      for (const backlog of [this.#small, this.#large, this.#hardLinks]) await backlog.close()
      await this.changes.close()
    }
  }

  async #handleMessages(messages: readonly Buffer[]): Promise<void> {
    for (let at = 0; at < messages.length; at++) {
      // Contents arrive between the entries of the list.
      if (!this.changes.isComplete) at = await this.changes.take(messages, at, this)
      if (at < messages.length) this.#handlePacket(Packet.decode(messages[at]!))
    }
    await this.#writer.flush()
    await this.#requestMore()
    await this.#contentCheck.flush()
    if (this.#isDone || !this.changes.isComplete || this.#pending.size > 0) return
    for (let entry = await this.#hardLinks.peek(); entry; entry = await this.#hardLinks.peek()) {
      this.#writer.special(entry, 'hardLink')
      this.#hardLinks.drop()
      await this.#writer.flush()
    }
    await Promise.all([this.#writer.finish(), this.#contentCheck.finish()])
    this.#isDone = true
    this.#send(PacketType.END)
  }

  folder(entry: ListedEntry): void {
    this.#writer.special(entry, 'folder')
  }

  async other(entry: ListedEntry): Promise<void> {
    if (entry.kind === 'file')
      return (entry.target !== '' ? this.#hardLinks : entry.size > SMALL_BYTES_MAX ? this.#large : this.#small).push(
        entry,
      )
    const type = SPECIAL[entry.kind]
    // overlayfs treats such a device as a whiteout.
    const isWhiteout = entry.kind === 'character' && entry.device.major === 0 && entry.device.minor === 0
    if (type && !isWhiteout) this.#writer.special(entry, type)
  }

  async check(entry: ListedEntry): Promise<void> {
    await this.#small.push({ ...entry, isCached: true })
  }

  /** Requests as many small files as the limits allow, and then the large ones. */
  async #requestMore(): Promise<void> {
    while (this.#pending.size < REQUESTS_MAX) {
      const entry = await this.#small.peek()
      if (!entry) break
      if (this.#pending.size > 0 && this.#pendingBytes + entry.size > REQUESTED_BYTES_MAX) return
      this.#small.drop()
      this.#request(entry)
    }
    if (!this.changes.isComplete || this.#pending.size > 0) return
    const entry = await this.#large.peek()
    if (!entry) return
    this.#large.drop()
    this.#writer.beginFile(entry, entry.size)
    this.#request(entry)
  }

  #request(entry: WantedFile): void {
    this.#pending.set(entry.id, { entry, hash: entry.isCached ? createHash('sha256') : null, pieces: [], bytes: 0 })
    this.#pendingBytes += entry.size
    this.#send(PacketType.REQUEST, entry.id)
  }

  /** Sends without waiting: a client that is busy sending reads nothing until its own data is read. */
  #send(type: PacketType, id = 0): void {
    void this.call.send(Packet.create({ type, id }))
  }

  #handlePacket({ type, id, data }: Packet): void {
    if (type === PacketType.ERROR) throw internal('clientFailed', `error from sender: ${Buffer.from(data).toString()}`)
    if (type !== PacketType.DATA) return
    const pending = this.#pending.get(id)
    if (!pending) throw internal('transferBroken', `the client sent contents of file ${id}, which were not asked for`)
    const { entry, pieces } = pending
    this.o.onBytes(data.length)
    if (data.length === 0) this.#endFile(pending)
    else if (pending.hash) pending.hash.update(data)
    else if (entry.size > SMALL_BYTES_MAX) {
      // Bytes that were appended since the file was listed are left out. The part that existed then is complete.
      const fits = data.subarray(0, Math.max(0, entry.size - pending.bytes))
      pending.bytes += fits.length
      this.#writer.add(fits)
    } else {
      pending.bytes += data.length
      this.#bufferedBytes += data.length
      if (this.#bufferedBytes > BUFFERED_BYTES_MAX) throw changed(entry, 'grows')
      pieces.push(data)
    }
  }

  #endFile(file: PendingFile): void {
    const { entry, pieces, bytes } = file
    this.#pending.delete(entry.id)
    this.#pendingBytes -= entry.size
    if (file.hash) {
      this.#contentCheck.add(entry, file.hash.digest('hex'))
      return
    }
    // For files that they cannot read, clients send nothing and report nothing.
    if (bytes === 0 && entry.size > 0)
      throw invalid(
        'unreadable',
        `the client could not read "${displayPath(entry.path)}": make it readable for the user who runs the build, or name it in .dockerignore`,
      )
    if (entry.size <= SMALL_BYTES_MAX) {
      this.#bufferedBytes -= bytes
      this.#writer.file(entry, pieces)
    } else if (bytes < entry.size) throw changed(entry, 'shrinks')
    else this.#writer.endFile(entry.size)
  }
}

const changed = (entry: ListedEntry, how: string): ShoalError =>
  invalid(
    'fileChanges',
    `"${displayPath(entry.path)}" ${how} while it is sent: build again when nothing writes to it, or name it in .dockerignore`,
  )
