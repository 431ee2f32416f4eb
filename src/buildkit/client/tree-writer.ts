import { type TarType, TarWriter } from '../../common/tar-writer.js'
import type { LayerProcess, LayerTool } from '../../runtime/index.js'
import type { ListedEntry } from './file-list.js'

const NO_ATTRIBUTES = {}

/**
 * Writes entries below a directory through a shoal-layer process, which replaces existing files and follows no symlink
 * out of it. It is only started when something differs. Entries are sent with the next `flush`.
 */
export class TreeWriter {
  #process: LayerProcess | null = null
  readonly #tar = new TarWriter()
  #isUsed = false

  constructor(
    private readonly tool: LayerTool,
    /** Returns the directory when something has to be written. */
    private readonly root: () => Promise<string>,
  ) {}

  /** Adds an entry without contents. A directory gets its mtime at the end, after everything that would change it. */
  special(entry: ListedEntry, type: TarType): void {
    this.#begin(entry, type)
  }

  file(entry: ListedEntry, pieces: readonly Uint8Array[]): void {
    const size = pieces.reduce((sum, p) => sum + p.length, 0)
    this.beginFile(entry, size)
    for (const piece of pieces) this.add(piece)
    this.endFile(size)
  }

  /** Begins a file. Pass exactly `size` bytes to `add`, then call `endFile`, with nothing else in between. */
  beginFile(entry: ListedEntry, size: number): void {
    this.#begin(entry, 'file', size)
  }

  add(piece: Uint8Array): void {
    this.#tar.add(piece)
  }

  endFile(size: number): void {
    this.#tar.pad(size)
  }

  /** Sends what was written. Resolves when the process can take more. */
  async flush(): Promise<void> {
    for (const piece of this.#tar.take()) await (await this.#open()).write(piece)
  }

  /** Resolves when everything is in place. */
  async finish(): Promise<void> {
    if (!this.#isUsed) return
    this.#tar.end()
    await this.flush()
    await (await this.#open()).finish()
  }

  async abandon(): Promise<void> {
    await this.#process?.kill()
  }

  #begin(e: ListedEntry, type: TarType, size = 0): void {
    this.#isUsed = true
    const attributes = type === 'hardLink' ? NO_ATTRIBUTES : e.attributes
    const { path: name, mode, modified, target, device } = e
    this.#tar.begin({ type, name, mode, modified, size, target, device, attributes })
  }

  async #open(): Promise<LayerProcess> {
    if (this.#process) return this.#process
    this.#process = this.tool.apply({ root: await this.root(), plain: true })
    this.#process.stdout.resume()
    return this.#process
  }
}
