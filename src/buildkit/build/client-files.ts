import { mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import type { BuildClient } from '../../build/index.js'
import { invalid, openRegularFile } from '../../common/index.js'
import { resolveInRoot } from '../../engine/index.js'
import type { InternalSteps } from './internal-steps.js'

/** Reads single files from a client's directories, on demand during planning. */
export class ClientFiles {
  /** Copies by directory and file names. Each has those of the files that exist. */
  readonly #copies = new Map<string, Promise<string>>()

  constructor(
    private readonly o: {
      readonly client: BuildClient
      readonly steps: InternalSteps
      /** The directory for the copies. */
      readonly dir: string
      readonly signal: AbortSignal
    },
  ) {}

  /**
   * The first of these files that exists, with those that belong to it. All are requested at once.
   *
   * @throws invalid `fileTooLarge`
   */
  async readFirst(
    folder: string,
    names: readonly string[],
    o: { readonly beside?: readonly string[]; readonly what: string; readonly bytesMax: number },
  ): Promise<{ readonly name: string; readonly data: Uint8Array } | null> {
    const root = await this.#copy(folder, [...names, ...(o.beside ?? [])], o.what)
    for (const name of names) {
      const data = await readWithin(root, name, o.bytesMax)
      if (data) return { name, data }
    }
    return null
  }

  #copy(folder: string, names: readonly string[], what: string): Promise<string> {
    const held = [...this.#copies].find(
      ([key]) => key.startsWith(`${folder}\0`) && names.every((n) => `${key}\0`.includes(`\0${n}\0`)),
    )
    if (held) return held[1]
    const copy = this.o.steps.run(`[internal] load ${what}`, async (step) => {
      const into = await mkdtemp(join(this.o.dir, 'files-'))
      let bytes = 0
      const status = `transferring ${folder}:`
      await this.o.client.receive({
        folder,
        followPaths: names,
        includePatterns: [],
        excludePatterns: [],
        into,
        isReadOnce: true,
        signal: this.o.signal,
        onBytes: (n) => {
          bytes += n
          step.status(status, bytes)
        },
      })
      step.status(status, bytes, true)
      return into
    })
    this.#copies.set([folder, ...names].join('\0'), copy)
    return copy
  }
}

/**
 * Reads a file below `root`; symlinks are followed but cannot escape it. Null if there is no such file. With `isCut`
 * only the first `bytesMax` bytes of a longer file are read.
 *
 * @throws invalid `fileTooLarge`
 */
export async function readWithin(
  root: string,
  path: string,
  bytesMax: number,
  { from = 0, isCut = false } = {},
): Promise<Uint8Array | null> {
  await using file = await openRegularFile(await resolveInRoot(root, path))
  if (!file) return null
  const s = await file.stat()
  const left = Math.max(0, s.size - from)
  const size = isCut ? Math.min(left, bytesMax) : left
  if (size > bytesMax) throw invalid('fileTooLarge', `${path} has ${s.size} bytes; the limit is ${bytesMax}`)
  const data = Buffer.alloc(size)
  const { bytesRead } = await file.read(data, 0, size, from)
  return data.subarray(0, bytesRead)
}
