import { type Codec, FileSync, type Method, Packet, PacketType } from '#proto/buildkit'
import type { KeptCopy, ReceiveOptions } from '../../build/client.js'
import { internal, invalid, type ShoalError } from '../../common/index.js'
import type { LayerTool } from '../../runtime/index.js'
import type { ClientCall, ClientConnection } from '../wire/connection.js'
import type { CallMetadata } from '../wire/exchange.js'
import type { FileKind } from '../wire/file-mode.js'
import { Backlog } from './backlog.js'
import { Changes, type ChangeTaker } from './changes.js'
import { type ListedEntry, shown } from './file-list.js'
import { KeptList } from './kept-list.js'
import { SmallTreeWriter } from './small-tree.js'
import type { TarType } from './tar-writer.js'
import { TreeWriter } from './tree-writer.js'

/** How many file requests are pipelined, so that the client stays busy while a response is in flight. */
const REQUESTS_MAX = 2000
const REQUESTED_BYTES_MAX = 8 * 1024 * 1024
/** The most bytes of small files that are held in memory. Files may have grown a little since they were listed. */
const HELD_BYTES_MAX = 8 * REQUESTED_BYTES_MAX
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
const AS_IT_IS = { ...Packet, decode: (bytes: Uint8Array) => bytes } as unknown as Codec<Buffer>
const DIFF_COPY: Method<Packet, Buffer> = { ...FileSync.DiffCopy, response: AS_IT_IS }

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
  const copy: KeptCopy = { before: null, open: async () => ({ into: o.into, list: null }) }
  const call = connection.open(DIFF_COPY, metadata, o.signal)
  await new Transfer(call, new Changes(copy, null), o, (into) => {
    const large = (): TreeWriter => new TreeWriter(tool, into)
    return o.isReadOnce ? new SmallTreeWriter(o.into, large) : large()
  }).run()
}

/**
 * Brings an earlier copy up to date. Only what differs is sent. Returns false if nothing does.
 *
 * @throws notFound `noKeptList`
 */
export async function updateFiles(
  connection: ClientConnection,
  metadata: CallMetadata,
  tool: LayerTool,
  copy: KeptCopy,
  o: Options,
): Promise<boolean> {
  const before = copy.before === null ? null : await KeptList.open(copy.before)
  try {
    const changes = new Changes(copy, before)
    const call = connection.open(DIFF_COPY, metadata, o.signal)
    await new Transfer(call, changes, o, (into) => new TreeWriter(tool, into)).run()
    return !changes.isEmpty
  } finally {
    await before?.close()
  }
}

interface Coming {
  readonly entry: ListedEntry
  /** The contents so far. It is empty for a large file, which is written as it arrives. */
  readonly pieces: Uint8Array[]
  bytes: number
}

/** Requests the contents of changed files and writes them. Only data in flight is held in memory. */
class Transfer implements ChangeTaker {
  readonly #writer: TreeWriter | SmallTreeWriter
  readonly #small: Backlog<ListedEntry>
  readonly #large: Backlog<ListedEntry>
  /** Hard links are created last, since their targets may still be in flight. */
  readonly #hardLinks: Backlog<ListedEntry>
  readonly #coming = new Map<number, Coming>()
  #comingBytes = 0
  /** Bytes of small files that are not complete. */
  #heldBytes = 0
  #isOver = false

  constructor(
    private readonly call: ClientCall<Packet, Buffer>,
    private readonly changes: Changes,
    private readonly o: Options,
    writerFor: (into: () => Promise<string>) => TreeWriter | SmallTreeWriter,
  ) {
    this.#writer = writerFor(async () => (await changes.open()).into)
    this.#small = new Backlog(o.scratchDir)
    this.#large = new Backlog(o.scratchDir)
    this.#hardLinks = new Backlog(o.scratchDir)
  }

  async run(): Promise<void> {
    try {
      for await (const messages of this.call) await this.#takeAll(messages)
      if (!this.#isOver) throw internal('transferBroken', 'the client stopped in the middle of its files')
    } catch (caught) {
      this.call.cancel()
      await this.#writer.abandon()
      this.o.signal.throwIfAborted()
      throw caught
    } finally {
      for (const backlog of [this.#small, this.#large, this.#hardLinks]) await backlog.close()
      await this.changes.close()
    }
  }

  async #takeAll(messages: readonly Buffer[]): Promise<void> {
    for (let at = 0; at < messages.length; at++) {
      // Contents arrive between the entries of the list.
      if (!this.changes.isWhole) at = await this.changes.take(messages, at, this)
      if (at < messages.length) this.#take(Packet.decode(messages[at]!))
    }
    await this.#writer.flush()
    await this.#ask()
    if (this.#isOver || !this.changes.isWhole || this.#coming.size > 0) return
    for (let entry = await this.#hardLinks.peek(); entry; entry = await this.#hardLinks.peek()) {
      this.#writer.special(entry, 'hardLink')
      this.#hardLinks.drop()
      await this.#writer.flush()
    }
    await this.#writer.finish()
    this.#isOver = true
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

  /** Requests as many small files as the limits allow, and then the large ones. */
  async #ask(): Promise<void> {
    while (this.#coming.size < REQUESTS_MAX) {
      const entry = await this.#small.peek()
      if (!entry) break
      if (this.#coming.size > 0 && this.#comingBytes + entry.size > REQUESTED_BYTES_MAX) return
      this.#small.drop()
      this.#request(entry)
    }
    if (!this.changes.isWhole || this.#coming.size > 0) return
    const entry = await this.#large.peek()
    if (!entry) return
    this.#large.drop()
    this.#writer.beginFile(entry, entry.size)
    this.#request(entry)
  }

  #request(entry: ListedEntry): void {
    this.#coming.set(entry.id, { entry, pieces: [], bytes: 0 })
    this.#comingBytes += entry.size
    this.#send(PacketType.REQUEST, entry.id)
  }

  /** Sends without waiting: a client that is busy sending reads nothing until its own data is read. */
  #send(type: PacketType, id = 0): void {
    void this.call.send(Packet.create({ type, id }))
  }

  #take({ type, id, data }: Packet): void {
    if (type === PacketType.ERROR) throw internal('clientFailed', `error from sender: ${Buffer.from(data).toString()}`)
    if (type !== PacketType.DATA) return
    const coming = this.#coming.get(id)
    if (!coming) throw internal('transferBroken', `the client sent contents of file ${id}, which were not asked for`)
    const { entry, pieces } = coming
    this.o.onBytes(data.length)
    if (data.length === 0) this.#endFile(coming)
    else if (entry.size > SMALL_BYTES_MAX) {
      // Bytes that were appended since the file was listed are left out. The part that existed then is complete.
      const fits = data.subarray(0, Math.max(0, entry.size - coming.bytes))
      coming.bytes += fits.length
      this.#writer.add(fits)
    } else {
      coming.bytes += data.length
      this.#heldBytes += data.length
      if (this.#heldBytes > HELD_BYTES_MAX) throw changed(entry, 'grows')
      pieces.push(data)
    }
  }

  #endFile({ entry, pieces, bytes }: Coming): void {
    this.#coming.delete(entry.id)
    this.#comingBytes -= entry.size
    // For files that they cannot read, clients send nothing and report nothing.
    if (bytes === 0 && entry.size > 0)
      throw invalid(
        'unreadable',
        `the client could not read "${shown(entry.path)}": make it readable for the user who runs the build, or name it in .dockerignore`,
      )
    if (entry.size <= SMALL_BYTES_MAX) {
      this.#heldBytes -= bytes
      this.#writer.file(entry, pieces)
    } else if (bytes < entry.size) throw changed(entry, 'shrinks')
    else this.#writer.endFile(entry.size)
  }
}

const changed = (entry: ListedEntry, how: string): ShoalError =>
  invalid(
    'fileChanges',
    `"${shown(entry.path)}" ${how} while it is sent: build again when nothing writes to it, or name it in .dockerignore`,
  )
