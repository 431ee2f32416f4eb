import { hash } from 'node:crypto'
import { mkdir, readFile, rename } from 'node:fs/promises'
import { join } from 'node:path'
import { crc32c, type Logger, stringifyJson, writeSynced } from '../../common/index.js'

/** Compiles a filter. For one version of the compiler, it depends only on its arguments. */
export type CompileSeccomp = (profile: 'default' | object, capabilities: readonly string[]) => Promise<Uint8Array>

/** How many filters are kept in memory, about 4 KiB each. */
const MAX_CACHED_FILTERS = 32
const CHECKSUM_BYTES = 4

/**
 * Compiled filters by profile and capabilities. They are looked for in memory, then on disk, and otherwise compiled (10
 * ms). Nearly all containers of a host share one.
 */
export class SeccompFilters {
  readonly #cache = new Map<string, Promise<Uint8Array>>()

  constructor(
    private readonly dir: string,
    /** Changes whenever the same input may compile to something else. */
    private readonly version: string,
    private readonly compile: CompileSeccomp,
    private readonly logger: Logger,
  ) {}

  filter(profile: 'default' | 'unconfined' | object, capabilities: readonly string[]): Promise<Uint8Array | null> {
    if (profile === 'unconfined') return Promise.resolve(null)
    const key = hash('sha256', stringifyJson([this.version, profile, [...capabilities].sort()]))
    const cached = this.#cache.get(key)
    if (cached) {
      // Move it to the end, so that the first entry is the least recently used.
      this.#cache.delete(key)
      this.#cache.set(key, cached)
      return cached
    }
    const loading = this.#load(key, profile, capabilities)
    this.#cache.set(key, loading)
    loading.catch(() => this.#cache.delete(key))
    if (this.#cache.size > MAX_CACHED_FILTERS) this.#cache.delete(this.#cache.keys().next().value!)
    return loading
  }

  async #load(key: string, profile: 'default' | object, capabilities: readonly string[]): Promise<Uint8Array> {
    const path = join(this.dir, `${key}.bpf`)
    try {
      // A flipped bit could allow a system call, so the file ends with a checksum.
      const stored = await readFile(path)
      const cached = stored.subarray(0, -CHECKSUM_BYTES)
      if (cached.length > 0 && withChecksum(cached).equals(stored)) return cached
      this.logger.warn('cached seccomp filter is damaged: compiling it again', { path })
    } catch (caught) {
      if ((caught as NodeJS.ErrnoException).code !== 'ENOENT') throw caught
    }
    const program = await this.compile(profile, capabilities)
    await mkdir(this.dir, { recursive: true, mode: 0o700 })
    await writeSynced(`${path}.${process.pid}`, withChecksum(program))
    await rename(`${path}.${process.pid}`, path)
    return program
  }
}

function withChecksum(program: Uint8Array): Buffer {
  const checksum = Buffer.alloc(CHECKSUM_BYTES)
  checksum.writeUInt32LE(crc32c(program))
  return Buffer.concat([program, checksum])
}
