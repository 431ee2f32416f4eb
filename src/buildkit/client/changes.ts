import { rm } from 'node:fs/promises'
import { isDeepStrictEqual } from 'node:util'
import { type FileStat, Packet, PacketType } from '#proto/buildkit'
import type { KeptCopy } from '../../build/client.js'
import { rawPath } from '../wire/file-stat.js'
import { comparePaths, FileList, keptEntry, type ListedEntry, rawName, toKeep } from './file-list.js'
import { type KeptList, KeptListWriter } from './kept-list.js'

/**
 * How many rewritten files of the old copy are remembered, to renew the hard links to them. If there are more, all hard
 * links are made again.
 */
const REPLACED_MAX = 10_000

type Place = Awaited<ReturnType<KeptCopy['open']>>

/** Brings the copy up to date. */
export interface ChangeTaker {
  /** Handles a directory's own metadata. Its contents are reported separately. */
  folder(entry: ListedEntry): void
  /** Handles any other entry. */
  other(entry: ListedEntry): Promise<void>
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
  #goneFolder: string | null = null
  readonly #replaced = new Set<string>()
  /** How many bytes of the earlier list the new one begins with. */
  #sameBytes = 0
  #place: Promise<Place> | null = null
  #newList: KeptListWriter | null = null
  #isWhole = false

  constructor(
    private readonly copy: KeptCopy,
    /** The list in the file `copy.before`. */
    private readonly before: KeptList | null,
  ) {}

  /** Whether the client has listed everything. */
  get isWhole(): boolean {
    return this.#isWhole
  }

  get isEmpty(): boolean {
    return this.#place === null
  }

  /** Opens the copy for writing, if it is not open yet. */
  open(): Promise<Place> {
    this.#place ??= this.#begin()
    return this.#place
  }

  async #begin(): Promise<Place> {
    const place = await this.copy.open()
    const same = this.#sameBytes > 0 ? { path: this.copy.before!, bytes: this.#sameBytes } : null
    if (place.list !== null) this.#newList = await KeptListWriter.begin(place.list, same)
    return place
  }

  /** Takes messages of the client's list, beginning at `from`. Returns the position of the first other message. */
  async take(messages: readonly Buffer[], from: number, taker: ChangeTaker): Promise<number> {
    let at = from
    while (!this.#isWhole) {
      at = await this.#passSame(messages, at)
      const message = messages[at]
      if (!message) break
      const { type, stat } = Packet.decode(message)
      if (type !== PacketType.STAT) break
      at++
      if (stat) await this.#takeEntry(stat, message, taker)
      else await this.#end(taker)
    }
    await this.#newList?.flush()
    return at
  }

  async close(): Promise<void> {
    await this.#newList?.close()
  }

  async #end(taker: ChangeTaker): Promise<void> {
    await this.#passOld(null, taker)
    // A first copy is needed even if it is empty.
    if (!this.before) await this.open()
    await this.#newList?.finish()
    this.#isWhole = true
  }

  /** Skips messages that are the same as in the earlier list. They are not decoded. Returns the position after them. */
  async #passSame(messages: readonly Buffer[], from: number): Promise<number> {
    const { before } = this
    if (!before || this.#old !== undefined || this.#goneFolder !== null) return from
    let at = from
    for (; at < messages.length; at++) {
      while (!before.isReady) await before.fill()
      const same = before.same(messages[at]!, this.#replaced.size === 0)
      if (!same) break
      this.#list.pass(same)
      if (!this.#place) this.#sameBytes = before.passed
      this.#newList?.add(same)
    }
    return at
  }

  async #takeEntry(stat: FileStat, message: Buffer, taker: ChangeTaker): Promise<void> {
    const old = await this.#passOld(rawName(stat.path), taker)
    const entry = this.#list.add(stat)
    const isSame = old !== null && this.#isSame(entry, old)
    if (!isSame) await this.open()
    else if (!this.#place) this.#sameBytes = this.before!.passed
    this.#newList?.add(toKeep(entry, message))
    if (!isSame) this.#touch(taker)
    if (entry.kind === 'folder') {
      if (!isSame) taker.folder(entry)
      this.#list.enter({ entry, isWritten: !isSame })
      return
    }
    if (old?.kind === 'folder') this.#goneFolder = `${old.path}/`
    if (isSame) return
    if (old && this.#replaced.size < REPLACED_MAX) this.#replaced.add(entry.path)
    await taker.other(entry)
  }

  /**
   * Reads the earlier list up to a path and returns its entry there, if it has one. Entries before the path are removed,
   * since the client does not have them. Null reads to the end.
   */
  async #passOld(path: string | null, taker: ChangeTaker): Promise<ListedEntry | null> {
    for (;;) {
      if (this.#old === undefined) {
        const kept = (await this.before?.next()) ?? null
        this.#old = kept && keptEntry(kept.raw)
      }
      const old = this.#old
      if (old === null) return null
      const isGone = this.#goneFolder !== null && old.path.startsWith(this.#goneFolder)
      if (!isGone) this.#goneFolder = null
      const order = path === null ? -1 : comparePaths(old.path, path)
      if (order > 0 && !isGone) return null
      this.#old = undefined
      if (isGone) continue
      if (order === 0) return old
      // The entry is in a directory that both sides have, so no symlink can redirect its removal.
      if (old.kind === 'folder') this.#goneFolder = `${old.path}/`
      const { into } = await this.open()
      this.#touch(taker)
      await rm(rawPath(into, old.path), { recursive: true })
    }
  }

  /** Records that the contents of the last entry's directory change. */
  #touch(taker: ChangeTaker): void {
    const { folder } = this.#list
    if (!folder || folder.isWritten) return
    folder.isWritten = true
    taker.folder(folder.entry)
  }

  /** Compares the contents of two messages, which can be encoded differently. */
  #isSame(e: ListedEntry, old: ListedEntry): boolean {
    if (old.kind !== e.kind || old.target !== e.target || old.mode !== e.mode || old.modified !== e.modified)
      return false
    if (e.kind === 'file' && e.target !== '') return !this.#replaced.has(e.target) && this.#replaced.size < REPLACED_MAX
    const { size, device, attributes } = old
    return size === e.size && isDeepStrictEqual({ device, attributes }, { device: e.device, attributes: e.attributes })
  }
}
