// Docker's clients name a context by its base name alone. So a file with the size and mtime of the cached one may come
// from another directory, and its contents have to be compared.
import { conflict, ShoalError } from '../../common/index.js'
import type { LayerProcess, LayerTool } from '../../runtime/index.js'
import type { ListedEntry } from './file-list.js'

/** Each write wakes the process, so it gets files in batches of about this size. A file counts as one block at least. */
const BATCH_BYTES = 1024 ** 2
const BLOCK_BYTES = 4096

/** Whether the entry's metadata does not identify its contents. */
export const needsContentCheck = ({ kind, target, size, version }: ListedEntry): boolean =>
  kind === 'file' && target === '' && size > 0 && version === ''

/**
 * Compares the files of a cached copy with the client's through a shoal-layer process, which is started for the first
 * one. `flush` and `finish` throw the conflict `staleCopy` if one differs.
 */
export class ContentCheck {
  #process: LayerProcess | null = null
  #unsent = ''
  #unsentFileBytes = 0

  constructor(
    private readonly tool: LayerTool,
    /** The directories of the copy, the topmost first. */
    private readonly layers: readonly string[],
  ) {}

  /** `sha256`: of the client's file, in hex. */
  add({ path, size }: ListedEntry, sha256: string): void {
    this.#unsent += `sha256:${sha256} ${path}\0`
    this.#unsentFileBytes += Math.max(size, BLOCK_BYTES)
  }

  /** Sends a batch, if one is complete. Resolves when the process can take more. */
  async flush(): Promise<void> {
    if (this.#unsentFileBytes >= BATCH_BYTES) await this.#send()
  }

  /** Resolves when all files are compared. */
  async finish(): Promise<void> {
    if (this.#unsent !== '') await this.#send()
    await this.#process?.finish().catch(rethrow)
  }

  async abandon(): Promise<void> {
    await this.#process?.kill()
  }

  async #send(): Promise<void> {
    const lines = Buffer.from(this.#unsent, 'latin1')
    this.#unsent = ''
    this.#unsentFileBytes = 0
    this.#process ??= this.tool.start(
      'compare',
      this.layers.flatMap((layer) => ['--lower', layer]),
    )
    await this.#process.write(lines).catch(rethrow)
  }
}

function rethrow(caught: unknown): never {
  const { errno, path } = ShoalError.from(caught).fields
  throw errno === 'ESTALE' ? conflict('staleCopy', `"${path}" differs from its cached copy`) : caught
}
