import { closeSync, constants, openSync, writeSync } from 'node:fs'
import { type FileHandle, open, readdir, readFile, rename, rm, statfs } from 'node:fs/promises'
import { dirname } from 'node:path'
import type { AbstractBatchOperation } from 'abstract-level'
import { Level } from 'level'
import { makeDurableDirectory, replaceFile } from '../../common/durable-file.js'
import { scanLevelDb, syncDirectory } from '../../common/index.js'
import { damaged } from './damage.js'
import type { Disk, FileSink, FileSource, KeyValueStore, StoreOp } from './disk.js'

/** A disk with fewer free inodes than this has no usable space. */
const FREE_INODES_MIN = 16

/** How much one trip to the thread pool fetches. LevelDB's binding would make one trip for each 16 KiB. */
const READ_BYTES = 1024 * 1024

/** Deleted records are compacted if they take more than this, in bytes. */
const COMPACT_BYTES = 1024 * 1024

/** What `Level` has under Node, but not in its types, which cover browsers too. */
interface Compactable {
  /** The bytes in tables. Records that are only in the write-ahead file do not count. */
  approximateSize(start: Buffer, end: Buffer): Promise<number>
  compactRange(start: Buffer, end: Buffer): Promise<void>
}

class LevelStore implements KeyValueStore {
  constructor(private readonly db: Level<Buffer, Buffer>) {}

  async *records(): AsyncGenerator<readonly [Uint8Array, Uint8Array]> {
    for await (const [key, value] of this.db.iterator({ highWaterMarkBytes: READ_BYTES })) yield [key, value]
  }

  batch(ops: readonly StoreOp[]): Promise<void> {
    // LevelDB appends the whole batch as one record of its write-ahead file, then fsyncs that.
    return this.db.batch(ops as AbstractBatchOperation<typeof this.db, Buffer, Buffer>[], { sync: true })
  }

  async discard(from: Uint8Array, to: Uint8Array): Promise<void> {
    const [gte, lt] = [Buffer.from(from), Buffer.from(to)]
    await this.db.clear({ gte, lt })
    // Deleting has mapped the tables into memory. Without a compaction they would stay there, and on disk, for a long time.
    const db = this.db as unknown as Compactable
    if ((await db.approximateSize(gte, lt)) > COMPACT_BYTES) await db.compactRange(gte, lt)
  }

  close(): Promise<void> {
    return this.db.close()
  }
}

class NodeFileSink implements FileSink {
  constructor(
    private readonly path: string,
    private readonly file: FileHandle,
  ) {}

  async write(bytes: Uint8Array): Promise<void> {
    let done = 0
    while (done < bytes.length) done += (await this.file.write(bytes, done)).bytesWritten
  }

  async commit(): Promise<void> {
    await this.file.sync()
    await this.file.close()
    await rename(`${this.path}.tmp`, this.path)
    await syncDirectory(dirname(this.path))
  }

  async abort(): Promise<void> {
    await this.file.close()
    await rm(`${this.path}.tmp`, { force: true })
  }
}

class NodeFileSource implements FileSource {
  constructor(private readonly file: FileHandle) {}

  async read(length: number): Promise<Uint8Array> {
    const bytes = Buffer.allocUnsafe(length)
    let done = 0
    while (done < length) {
      const { bytesRead } = await this.file.read(bytes, done, length - done)
      if (bytesRead === 0) break
      done += bytesRead
    }
    return bytes.subarray(0, done)
  }

  close(): Promise<void> {
    return this.file.close()
  }
}

const isAbsent = (e: unknown): boolean => (e as NodeJS.ErrnoException).code === 'ENOENT'

/** The real disk, with LevelDB and the file system. A lock file in each database keeps a second process out. */
export function nodeDisk(): Disk {
  return {
    makeDirectory: makeDurableDirectory,
    async openStore(path) {
      // The witness detects the loss of acknowledged writes at the end of the log.
      const [damage] = (await scanLevelDb(path, { syncedSequence: 0 })).damage
      if (damage) throw damaged(damage.file, 'the file', `is damaged: ${damage.detail}`)
      const db = new Level<Buffer, Buffer>(path, { keyEncoding: 'buffer', valueEncoding: 'buffer', compression: false })
      await db.open()
      return new LevelStore(db)
    },
    readFile: (path) =>
      readFile(path).catch((e) => {
        if (isAbsent(e)) return null
        throw e
      }),
    replaceFile,
    createFile: async (path) => new NodeFileSink(path, await open(`${path}.tmp`, 'w', 0o600)),
    openFile: async (path) => new NodeFileSource(await open(path, 'r')),
    async openInPlace(path) {
      const fd = openSync(path, constants.O_RDWR | constants.O_CREAT, 0o600)
      return {
        // Writing a few bytes to the page cache is quicker than a trip to the thread pool.
        write: (bytes) => {
          writeSync(fd, bytes, 0, bytes.length, 0)
        },
        close: () => closeSync(fd),
      }
    },
    list: (path) =>
      readdir(path).then(
        (names) => names.sort(),
        (e) => {
          if (isAbsent(e)) return []
          throw e
        },
      ),
    remove: (path) => rm(path, { recursive: true, force: true }),
    async freeBytes(path) {
      const s = await statfs(path)
      // Without a free inode, the next segment or snapshot cannot be created.
      return s.files > 0 && s.ffree < FREE_INODES_MIN ? 0 : s.bavail * s.bsize
    },
  }
}
