import { renameSync, rmSync, writeFileSync } from 'node:fs'
import { mkdir, open, readdir, readFile, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { type Logger, parseWithChecksum, stringifyWithChecksum, syncDirectory } from '../common/index.js'

/**
 * What a record must survive: a power failure (fsync of file and directory), or only a daemon restart (kernel state).
 */
export type Durability =
  | 'power'
  | 'process'
  /** The same for small records in the exec root, usually a tmpfs, where a synchronous write beats the thread pool. */
  | 'process, in memory'

/** A directory of records. Each is a JSON file that is replaced by a rename. */
export class RecordStore<T> {
  constructor(
    private readonly dir: string,
    private readonly durability: Durability,
    private readonly log: Logger,
  ) {}

  /**
   * Reads all records. A file that cannot be read, such as one that a power failure has damaged, is reported and left
   * out.
   */
  async load(): Promise<Map<string, T>> {
    await mkdir(this.dir, { recursive: true, mode: 0o700 })
    const out = new Map<string, T>()
    for (const file of (await readdir(this.dir)).sort()) {
      const path = join(this.dir, file)
      if (!file.endsWith('.json')) {
        await rm(path, { force: true })
        continue
      }
      try {
        out.set(file.slice(0, -5), parseWithChecksum<T>(await readFile(path)))
      } catch (e) {
        this.log.warn('skipping damaged record', { path, error: (e as Error).message })
      }
    }
    return out
  }

  async put(id: string, record: T): Promise<void> {
    const path = join(this.dir, `${id}.json`)
    try {
      if (this.durability === 'process, in memory') {
        writeFileSync(`${path}.new`, stringifyWithChecksum(record), { mode: 0o600 })
        renameSync(`${path}.new`, path)
        return
      }
      const file = await open(`${path}.new`, 'w', 0o600)
      try {
        await file.writeFile(stringifyWithChecksum(record))
        if (this.durability === 'power') await file.sync()
      } finally {
        await file.close()
      }
      await rename(`${path}.new`, path)
    } catch (caught) {
      await rm(`${path}.new`, { force: true }) // on a full disk, for example
      throw caught
    }
    if (this.durability === 'power') await syncDirectory(this.dir)
  }

  async delete(id: string): Promise<void> {
    const path = join(this.dir, `${id}.json`)
    if (this.durability === 'process, in memory') rmSync(path, { force: true })
    else await rm(path, { force: true })
    if (this.durability === 'power') await syncDirectory(this.dir)
  }
}
