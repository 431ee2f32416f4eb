import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { gunzip, gzip } from 'node:zlib'
import { type BuildHistoryRecord, KeptBuild } from '#proto/buildkit'
import { digestOf } from '../../common/index.js'
import type { CompletedBuild } from './build-record.js'

const SUFFIX = '.build'
/** Below this, compressing takes more time than it saves space. */
const PACKED_BYTES_MIN = 8 * 1024

const pack = promisify(gzip)
const unpack = promisify(gunzip)

/**
 * Records on the disk, a file for each. They are not flushed: after a power failure the last ones may be missing, and
 * one that is torn is skipped.
 */
export class RecordFiles {
  constructor(private readonly dir: string) {}

  /** All records. Temporary files are removed, and damaged records renamed. */
  async load(onDamage: (path: string) => void): Promise<BuildHistoryRecord[]> {
    const records: BuildHistoryRecord[] = []
    for (const name of await readdir(this.dir).catch(() => [])) {
      const path = join(this.dir, name)
      if (name.endsWith('.tmp')) await rm(path, { force: true })
      if (!name.endsWith(SUFFIX)) continue
      const record = recordIn(await readFile(path))
      if (record && this.#path(record.ref) === path) records.push(record)
      else {
        await rename(path, `${path}.damaged`)
        onDamage(`${path}.damaged`)
      }
    }
    return records
  }

  async write({ record, blobs }: CompletedBuild): Promise<void> {
    const stored = [...blobs].map(async ([digest, content]) => {
      const isPacked = content.length >= PACKED_BYTES_MIN
      return { digest, content: isPacked ? await pack(content) : content, isPacked }
    })
    await this.#write({ record, blobs: await Promise.all(stored) })
  }

  /** Updates a record, and preserves its blobs. */
  async change(record: BuildHistoryRecord): Promise<void> {
    await this.#write({ ...(await read(this.#path(record.ref))), record })
  }

  /** A blob of a record; null if it is gone. */
  async blob(ref: string, digest: string): Promise<Buffer | null> {
    const stored = await read(this.#path(ref)).catch(() => null)
    const blob = stored?.blobs.find((b) => b.digest === digest)
    if (!blob) return null
    return blob.isPacked ? unpack(blob.content).catch(() => null) : Buffer.from(blob.content)
  }

  async remove(ref: string): Promise<void> {
    await rm(this.#path(ref), { force: true })
  }

  async #write(stored: KeptBuild): Promise<void> {
    const path = this.#path(stored.record!.ref)
    const temporary = `${path}.tmp`
    await mkdir(this.dir, { recursive: true, mode: 0o700 })
    try {
      await writeFile(temporary, KeptBuild.encode(stored), { mode: 0o600 })
      await rename(temporary, path)
    } catch (caught) {
      await rm(temporary, { force: true }) // on a full disk, for example
      throw caught
    }
  }

  /** Clients choose refs, which may not be valid file names. */
  #path(ref: string): string {
    return join(this.dir, `${digestOf(ref).slice('sha256:'.length, 39)}${SUFFIX}`)
  }
}

function recordIn(file: Uint8Array): BuildHistoryRecord | null {
  try {
    const { record } = KeptBuild.decode(file)
    return record?.completed ? record : null
  } catch {
    return null
  }
}

const read = async (path: string): Promise<KeptBuild> => KeptBuild.decode(await readFile(path))
