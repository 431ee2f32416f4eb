import { type FileHandle, open, unlink } from 'node:fs/promises'
import { join } from 'node:path'
import { deserialize, serialize } from 'node:v8'
import { newObjectId } from '../../common/index.js'

/** How many items are in memory at each end of the queue. */
const CHUNK = 4096

/** A queue that spills its middle to a file, so that it can hold any number of items. */
export class DiskQueue<T> {
  #first: readonly T[] = []
  #at = 0
  #last: T[] = []
  #file: FileHandle | null = null
  #written = 0
  readonly #chunks: { readonly from: number; readonly size: number }[] = []

  /** `dir`: the directory for the file. */
  constructor(private readonly dir: string) {}

  get isEmpty(): boolean {
    return this.#at === this.#first.length && this.#chunks.length === 0 && this.#last.length === 0
  }

  async push(item: T): Promise<void> {
    this.#last.push(item)
    if (this.#last.length < CHUNK) return
    this.#file ??= await this.#open()
    const data = serialize(this.#last)
    await this.#file.write(data, 0, data.length, this.#written)
    this.#chunks.push({ from: this.#written, size: data.length })
    this.#written += data.length
    this.#last = []
  }

  /** The next item, which stays in the queue; null if there is none. */
  async peek(): Promise<T | null> {
    if (this.#at === this.#first.length) {
      const chunk = this.#chunks.shift()
      this.#at = 0
      if (chunk) {
        const data = Buffer.allocUnsafe(chunk.size)
        await this.#file!.read(data, 0, chunk.size, chunk.from)
        this.#first = deserialize(data) as T[]
      } else {
        this.#first = this.#last
        this.#last = []
      }
    }
    return this.#first[this.#at] ?? null
  }

  /** Removes the item that `peek` returned. */
  drop(): void {
    this.#at++
  }

  async close(): Promise<void> {
    await this.#file?.close()
    this.#file = null
  }

  /** Creates the file and removes its name at once, so that a crash leaves nothing behind. */
  async #open(): Promise<FileHandle> {
    const path = join(this.dir, `backlog-${newObjectId()}`)
    const file = await open(path, 'wx+', 0o600)
    await unlink(path)
    return file
  }
}
