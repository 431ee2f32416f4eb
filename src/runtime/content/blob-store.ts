import { createHash, randomBytes } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { type FileHandle, mkdir, open, readdir, readFile, rename, rm, stat, unlink } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type Clock,
  digestOf,
  internal,
  invalid,
  type Logger,
  notFound,
  Quarantine,
  syncDirectory,
} from '../../common/index.js'
import type { Digest } from '../contract.js'

export { digestOf }

const DIGEST = /^sha256:[0-9a-f]{64}$/
const PARTIAL = /^[0-9a-f]{64}\.partial$/

/** Whether the text is a digest. */
export const isDigest = (text: string): text is Digest => DIGEST.test(text)

/** The digest without its prefix. @throws invalid if it is none */
export const hexOf = (digest: Digest): string => {
  if (!isDigest(digest))
    throw invalid('badDigest', `"${digest}" is not a valid digest: expected sha256: and 64 hexadecimal digits`)
  return digest.slice(7)
}

/**
 * Blobs by their digests, in the directories of an OCI image layout. A file below blobs/ was verified when it arrived.
 * Unfinished files are below ingest/, and renamed when they are complete. They are verified again when they are read,
 * since disks change bits.
 */
export class BlobStore {
  readonly #blobs: string
  readonly #ingest: string

  constructor(
    private readonly root: string,
    private readonly modules: { readonly clock: Clock; readonly logger: Logger; readonly quarantine?: Quarantine },
  ) {
    this.#blobs = join(root, 'blobs', 'sha256')
    this.#ingest = join(root, 'ingest')
  }

  async open(partialKeepMs: number): Promise<void> {
    await mkdir(this.#blobs, { recursive: true })
    await mkdir(this.#ingest, { recursive: true })
    // Parts of downloads are kept for a while, for a later pull. Everything else in ingest/ belonged to a process that
    // is gone.
    for (const name of await readdir(this.#ingest)) {
      const path = join(this.#ingest, name)
      const keep = PARTIAL.test(name) && this.modules.clock.now() - (await stat(path)).mtimeMs < partialKeepMs
      if (!keep) await rm(path, { recursive: true, force: true })
    }
  }

  path(digest: Digest): string {
    return join(this.#blobs, hexOf(digest))
  }

  /** Where an interrupted download of this digest is kept. The caller holds the digest's lock. */
  partialPath(digest: Digest): string {
    return join(this.#ingest, `${hexOf(digest)}.partial`)
  }

  /** The interrupted downloads that are kept. */
  async partials(): Promise<ReadonlySet<Digest>> {
    const names = await readdir(this.#ingest)
    return new Set(names.flatMap((n) => (PARTIAL.test(n) ? [`sha256:${n.slice(0, 64)}` as const] : [])))
  }

  /** A new name below ingest/, on the same file system as the blobs. */
  temporaryPath(): string {
    return join(this.#ingest, `tmp-${randomBytes(12).toString('hex')}`)
  }

  async has(digest: Digest): Promise<boolean> {
    return (await this.size(digest)) !== null
  }

  async size(digest: Digest): Promise<number | null> {
    try {
      return (await stat(this.path(digest))).size
    } catch (e) {
      if ((e as NodeJS.ErrnoException).code === 'ENOENT') return null
      throw e
    }
  }

  /**
   * Verifies and stores a blob. It is durable when this resolves, unless the caller flushes the file system anyway. It
   * does no harm if the blob is here already.
   */
  async put(data: Uint8Array, expected?: Digest, isFlushedLater = false): Promise<Digest> {
    const digest = digestOf(data)
    if (expected && digest !== expected)
      throw invalid('digestMismatch', `content has the digest ${digest} where ${expected} was expected`, {
        expected,
        actual: digest,
      })
    if (await this.has(digest)) return digest
    const path = this.temporaryPath()
    let file: FileHandle | null = await open(path, 'wx', 0o600)
    try {
      await file.writeFile(data)
      if (!isFlushedLater) await file.sync()
      await file.close()
      file = null
      await rename(path, this.path(digest))
      if (!isFlushedLater) await syncDirectory(this.#blobs)
    } catch (e) {
      await file?.close()
      await rm(path, { force: true })
      throw e
    }
    return digest
  }

  /**
   * Takes a file that was hashed while it was written. It is not durable yet: the caller flushes the file system
   * (LayerStore.sync) or what `flushed` names before a record names it. What no record names is removed at the next
   * start.
   */
  async adopt(path: string, digest: Digest): Promise<void> {
    await rename(path, this.path(digest))
  }

  /** The paths to flush so that these blobs are here after a power failure: files, and the directory with their names. */
  flushed(digests: Iterable<Digest>): string[] {
    return [...new Set(digests)].map((d) => this.path(d)).concat(this.#blobs)
  }

  /** Reads and verifies a whole blob. It is for configurations and manifests, not for layers. */
  async read(digest: Digest): Promise<Uint8Array> {
    let data: Uint8Array
    try {
      data = await readFile(this.path(digest))
    } catch (e) {
      if ((e as NodeJS.ErrnoException).code === 'ENOENT') throw this.#missing(digest)
      throw e
    }
    if (digestOf(data) !== digest) throw await this.#corrupt(digest)
    return data
  }

  /** Returns the blob in chunks. If the whole was not what its digest says, it throws after the last chunk. */
  async *stream(digest: Digest): AsyncGenerator<Uint8Array> {
    const hash = createHash('sha256')
    try {
      for await (const chunk of createReadStream(this.path(digest), { highWaterMark: 1 << 20 })) {
        hash.update(chunk as Uint8Array)
        yield chunk as Uint8Array
      }
    } catch (e) {
      if ((e as NodeJS.ErrnoException).code === 'ENOENT') throw this.#missing(digest)
      throw e
    }
    if (`sha256:${hash.digest('hex')}` !== digest) throw await this.#corrupt(digest)
  }

  /** Verifies a blob. A damaged one is moved to quarantine, so that a pull fetches it again. @throws blobCorrupt */
  async verify(digest: Digest): Promise<void> {
    for await (const _ of this.stream(digest));
  }

  async remove(digest: Digest): Promise<void> {
    await unlink(this.path(digest)).catch((e: NodeJS.ErrnoException) => {
      if (e.code !== 'ENOENT') throw e
    })
  }

  async list(): Promise<Digest[]> {
    return (await readdir(this.#blobs)).filter((n) => /^[0-9a-f]{64}$/.test(n)).map((n) => `sha256:${n}`)
  }

  #missing(digest: Digest): Error {
    return notFound('blobMissing', `the blob ${digest} is not in the store; pull or load its image again`, { digest })
  }

  async #corrupt(digest: Digest): Promise<Error> {
    const { logger, clock, quarantine = new Quarantine(this.root, clock.now()) } = this.modules
    const movedTo = await quarantine.move(this.path(digest)).catch((e: NodeJS.ErrnoException) => {
      if (e.code !== 'ENOENT') throw e // another reader has moved it
    })
    logger.error('blob is damaged: moved it to quarantine', { digest, movedTo })
    return internal(
      'blobCorrupt',
      `the blob ${digest} on disk does not have the content of its digest; it was moved to quarantine, pull or load its image again`,
      { digest },
    )
  }
}
