import { isDeepStrictEqual } from 'node:util'
import { type FileStat, Packet, PacketType } from '#proto/buildkit'
import type { CachedCopy } from '../../build/client.js'
import { removeTree } from '../../common/remove-tree.js'
import { rawPath } from '../wire/file-stat.js'
import { type CachedList, CachedListWriter } from './cached-list.js'
import { needsContentCheck } from './content-check.js'
import { comparePaths, decodeEntry, FileList, type ListedEntry, rawName, toCachedEntry } from './file-list.js'

/**
 * How many rewritten files of the old copy are remembered, to renew the hard links to them. If there are more, all hard
 * links are made again.
 */
const REPLACED_MAX = 10_000

type OpenedCopy = Awaited<ReturnType<CachedCopy['open']>>

/** Brings the copy up to date. */
export interface ChangeHandler {
  /** Handles a directory's own metadata. Its contents are reported separately. */
  folder(entry: ListedEntry): void
  /** Handles any other entry. */
  other(entry: ListedEntry): Promise<void>
  /** Compares the contents of a file whose metadata is unchanged. */
  check(entry: ListedEntry): Promise<void>
}

/**
 * Finds what has changed at the client since the last transfer, and removes what is gone. The client's list and the
 * earlier one are in the same order and are read side by side, so no files have to be remembered, however many there are.
 */
export class Changes {
  readonly #list = new FileList()
  /** The next entry of the earlier list: null after the last one, undefined if it was not read yet. */
  #old: ListedEntry | null | undefined
  /** A directory of the old copy that is being replaced. Its contents go with it, and must not be removed by name. */
  #removedDir: string | null = null
  readonly #replaced = new Set<string>()
  /** How many bytes of the earlier list the new one begins with. */
  #sameBytes = 0
  #opened: Promise<OpenedCopy> | null = null
  #newList: CachedListWriter | null = null
  #isComplete = false
  /** Whether the client sends the versions of files, so that the same message means the same contents. */
  #hasVersions = false

  constructor(
    readonly copy: CachedCopy,
    /** The list in the file `copy.before`. */
    private readonly before: CachedList | null,
  ) {}

  /** Whether the client has listed everything. */
  get isComplete(): boolean {
    return this.#isComplete
  }

  get isEmpty(): boolean {
    return this.#opened === null
  }

  /** Opens the copy for writing, if it is not open yet. */
  open(): Promise<OpenedCopy> {
    this.#opened ??= this.#begin()
    return this.#opened
  }

  async #begin(): Promise<OpenedCopy> {
    const place = await this.copy.open()
    const same = this.#sameBytes > 0 ? { path: this.copy.before!, bytes: this.#sameBytes } : null
    if (place.list !== null) this.#newList = await CachedListWriter.begin(place.list, same)
    return place
  }

  /** Takes messages of the client's list, beginning at `from`. Returns the position of the first other message. */
  async take(messages: readonly Buffer[], from: number, handler: ChangeHandler): Promise<number> {
    let at = from
    while (!this.#isComplete) {
      at = await this.#skipUnchanged(messages, at)
      const message = messages[at]
      if (!message) break
      const { type, stat } = Packet.decode(message)
      if (type !== PacketType.STAT) break
      at++
      if (stat) await this.#handleEntry(stat, message, handler)
      else await this.#end(handler)
    }
    await this.#newList?.flush()
    return at
  }

  async close(): Promise<void> {
    await this.#newList?.close()
  }

  async #end(handler: ChangeHandler): Promise<void> {
    await this.#advanceOld(null, handler)
    // A first copy is needed even if it is empty.
    if (!this.before) await this.open()
    await this.#newList?.finish()
    this.#isComplete = true
  }

  /** Skips messages that are the same as in the earlier list. They are not decoded. Returns the position after them. */
  async #skipUnchanged(messages: readonly Buffer[], from: number): Promise<number> {
    const { before } = this
    if (!before || this.#old !== undefined || this.#removedDir !== null) return from
    if (this.copy.layers && !this.#hasVersions) return from
    let at = from
    for (; at < messages.length; at++) {
      while (!before.isReady) await before.fill()
      const same = before.same(messages[at]!, this.#replaced.size === 0)
      if (!same) break
      this.#list.pass(same)
      if (!this.#opened) this.#sameBytes = before.offset
      this.#newList?.add(same)
    }
    return at
  }

  async #handleEntry(stat: FileStat, message: Buffer, handler: ChangeHandler): Promise<void> {
    const old = await this.#advanceOld(rawName(stat.path), handler)
    const entry = this.#list.add(stat)
    this.#hasVersions ||= entry.version !== ''
    const isSame = old !== null && this.#isSame(entry, old)
    if (!isSame) await this.open()
    else if (!this.#opened) this.#sameBytes = this.before!.offset
    this.#newList?.add(toCachedEntry(entry, message))
    if (!isSame) this.#touch(handler)
    if (entry.kind === 'folder') {
      if (!isSame) handler.folder(entry)
      this.#list.enter({ entry, isWritten: !isSame })
      return
    }
    if (old?.kind === 'folder') this.#removedDir = `${old.path}/`
    if (isSame && this.copy.layers && needsContentCheck(entry)) await handler.check(entry)
    if (isSame) return
    if (old && this.#replaced.size < REPLACED_MAX) this.#replaced.add(entry.path)
    await handler.other(entry)
  }

  /**
   * Reads the earlier list up to a path and returns its entry there, if it has one. Entries before the path are removed,
   * since the client does not have them. Null reads to the end.
   */
  async #advanceOld(path: string | null, handler: ChangeHandler): Promise<ListedEntry | null> {
    for (;;) {
      if (this.#old === undefined) {
        const kept = (await this.before?.next()) ?? null
        this.#old = kept && decodeEntry(kept.raw)
      }
      const old = this.#old
      if (old === null) return null
      const isGone = this.#removedDir !== null && old.path.startsWith(this.#removedDir)
      if (!isGone) this.#removedDir = null
      const order = path === null ? -1 : comparePaths(old.path, path)
      if (order > 0 && !isGone) return null
      this.#old = undefined
      if (isGone) continue
      if (order === 0) return old
      // The entry is in a directory that both sides have, so no symlink can redirect its removal.
      if (old.kind === 'folder') this.#removedDir = `${old.path}/`
      const { into } = await this.open()
      this.#touch(handler)
      await removeTree(rawPath(into, old.path))
    }
  }

  /** Records that the contents of the last entry's directory change. */
  #touch(handler: ChangeHandler): void {
    const { folder } = this.#list
    if (!folder || folder.isWritten) return
    folder.isWritten = true
    handler.folder(folder.entry)
  }

  /** Compares the contents of two messages, which can be encoded differently. */
  #isSame(e: ListedEntry, old: ListedEntry): boolean {
    if (old.kind !== e.kind || old.target !== e.target || old.mode !== e.mode || old.modified !== e.modified)
      return false
    if (e.kind === 'file' && e.target !== '') return !this.#replaced.has(e.target) && this.#replaced.size < REPLACED_MAX
    if (old.version !== e.version) return false
    const { size, device, attributes } = old
    return size === e.size && isDeepStrictEqual({ device, attributes }, { device: e.device, attributes: e.attributes })
  }
}
