import { mkdir, symlink, writeFile } from 'node:fs/promises'
import type { TarType } from '../../common/tar-writer.js'
import { rawPath } from '../wire/file-stat.js'
import type { ListedEntry } from './file-list.js'
import type { TreeWriter } from './tree-writer.js'

const ENTRIES_MAX = 32
const BYTES_MAX = 256 * 1024

type BufferedEntry = { readonly entry: ListedEntry } & (
  | { readonly type: TarType }
  | { readonly pieces: readonly Uint8Array[] }
)

/**
 * Writes a few files into an empty directory without starting a process, which would take longer than all the rest of
 * reading a build file. It keeps only names and contents. If there is more to write, `large` takes over.
 */
export class SmallTreeWriter implements Pick<TreeWriter, keyof TreeWriter> {
  #buffered: BufferedEntry[] = []
  #bytes = 0
  #large: TreeWriter | null = null

  constructor(
    private readonly root: string,
    private readonly makeLarge: () => TreeWriter,
  ) {}

  special(entry: ListedEntry, type: TarType): void {
    // A hard link's target path might escape through a symlink.
    if (type === 'folder' || type === 'link') this.#buffer({ entry, type })
    else this.#grow().special(entry, type)
  }

  file(entry: ListedEntry, pieces: readonly Uint8Array[]): void {
    this.#bytes += pieces.reduce((sum, p) => sum + p.length, 0)
    this.#buffer({ entry, pieces })
  }

  beginFile(entry: ListedEntry, size: number): void {
    this.#grow().beginFile(entry, size)
  }

  add(piece: Uint8Array): void {
    this.#grow().add(piece)
  }

  endFile(size: number): void {
    this.#grow().endFile(size)
  }

  async flush(): Promise<void> {
    await this.#large?.flush()
  }

  async finish(): Promise<void> {
    if (this.#large) return this.#large.finish()
    // The directories are those of the list, and there is no other writer, so no path escapes.
    for (const held of this.#buffered) {
      const path = rawPath(this.root, held.entry.path)
      if ('pieces' in held) await writeFile(path, Buffer.concat(held.pieces), { flag: 'wx' })
      else if (held.type === 'folder') await mkdir(path)
      else await symlink(Buffer.from(held.entry.target, 'latin1'), path)
    }
  }

  async abandon(): Promise<void> {
    await this.#large?.abandon()
  }

  #buffer(held: BufferedEntry): void {
    this.#buffered.push(held)
    if (this.#large || this.#buffered.length > ENTRIES_MAX || this.#bytes > BYTES_MAX) this.#grow()
  }

  #grow(): TreeWriter {
    const large = this.#large ?? this.makeLarge()
    this.#large = large
    for (const held of this.#buffered.splice(0))
      if ('pieces' in held) large.file(held.entry, held.pieces)
      else large.special(held.entry, held.type)
    return large
  }
}
