import { type FileHandle, open, readdir, readFile, rename, rm, statfs } from 'node:fs/promises'
import { dirname } from 'node:path'
import { makeDurableDirectory, replaceFile } from '../../common/durable-file.js'
import { syncDirectory } from '../../common/index.js'
import type { Disk, FileSink, FileSource } from './disk.js'
import { NodeInPlaceFile } from './in-place-file.js'
import { LevelStore } from './level-store.js'

/** A disk with fewer free inodes than this has no usable space. */
const FREE_INODES_MIN = 16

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
    openStore: (path) => LevelStore.open(path, () => freeBytes(path)),
    readFile: (path) =>
      readFile(path).catch((e) => {
        if (isAbsent(e)) return null
        throw e
      }),
    replaceFile,
    createFile: async (path) => new NodeFileSink(path, await open(`${path}.tmp`, 'w', 0o600)),
    openFile: async (path) => new NodeFileSource(await open(path, 'r')),
    openInPlace: async (path) => new NodeInPlaceFile(path),
    list: (path) =>
      readdir(path).then(
        (names) => names.sort(),
        (e) => {
          if (isAbsent(e)) return []
          throw e
        },
      ),
    remove: (path) => rm(path, { recursive: true, force: true }),
    freeBytes,
  }
}

async function freeBytes(path: string): Promise<number> {
  const s = await statfs(path)
  // Without a free inode, the next segment or snapshot cannot be created.
  return s.files > 0 && s.ffree < FREE_INODES_MIN ? 0 : s.bavail * s.bsize
}
