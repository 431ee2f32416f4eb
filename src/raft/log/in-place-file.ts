import {
  closeSync,
  constants,
  existsSync,
  fdatasync,
  fdatasyncSync,
  fstatSync,
  openSync,
  renameSync,
  writeSync,
} from 'node:fs'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import { replaceFile } from '../../common/durable-file.js'
import { isOutOfSpace, syncDirectory } from '../../common/index.js'
import { createOverwritable, isOnBtrfs } from '../../common/overwritable-file.js'
import { type InPlaceFile, PADDED_BYTES } from './disk.js'

/**
 * btrfs keeps a small file in its metadata, and needs free space to overwrite it. So while such a disk is full, a padded
 * file that was allocated before takes its place (docs/internals/raft.md, "The reserve").
 */
export class NodeInPlaceFile implements InPlaceFile {
  #fd: number
  #needsReserve: boolean | null = null
  readonly #reserve: string

  constructor(private readonly path: string) {
    this.#fd = openSync(path, constants.O_RDWR | constants.O_CREAT, 0o600)
    this.#reserve = `${path}.reserve`
  }

  /** Writing a few bytes to the page cache is quicker than a trip to the thread pool. */
  write(bytes: Uint8Array): void {
    try {
      writeSync(this.#fd, bytes, 0, bytes.length, 0)
    } catch (caught) {
      if (!isOutOfSpace(caught) || !existsSync(this.#reserve)) throw caught
      this.#switchTo(this.#reserve)
      writeSync(this.#fd, bytes, 0, bytes.length, 0)
      fdatasyncSync(this.#fd)
      renameSync(this.#reserve, this.path)
    }
  }

  async sync(): Promise<void> {
    await promisify(fdatasync)(this.#fd)
    if (this.#isPadded()) await syncDirectory(dirname(this.path))
  }

  async restoreReserve(content: Uint8Array): Promise<void> {
    this.#needsReserve ??= await isOnBtrfs(this.path)
    try {
      if (this.#needsReserve && !existsSync(this.#reserve))
        await createOverwritable(this.#reserve, Buffer.alloc(PADDED_BYTES))
      if (this.#isPadded()) await replaceFile(this.path, content).finally(() => this.#switchTo(this.path))
    } catch (caught) {
      if (!isOutOfSpace(caught)) throw caught // the next call tries again
    }
  }

  close(): void {
    closeSync(this.#fd)
  }

  #isPadded(): boolean {
    return fstatSync(this.#fd).size === PADDED_BYTES
  }

  #switchTo(path: string): void {
    const fd = openSync(path, 'r+')
    closeSync(this.#fd)
    this.#fd = fd
  }
}
