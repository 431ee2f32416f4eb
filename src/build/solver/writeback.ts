import { readFileSync } from 'node:fs'
import type { Clock, Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { ImageStore } from '../../runtime/index.js'

const POLL_INTERVAL_MS = 100
/**
 * Writeback starts at this many dirty bytes. Less is flushed quickly, and much of it is deleted before it is needed.
 */
const DIRTY_BYTES_THRESHOLD = 128 * 1024 * 1024

/** The size of the dirty page cache (proc_meminfo(5)). */
const dirtyBytes = (): number =>
  Number(/^Dirty:\s*(\d+) kB/m.exec(readFileSync('/proc/meminfo', 'latin1'))?.[1] ?? 0) * 1024

/**
 * Flushes layers to disk while commands still create them. An image needs durable layers, and the kernel's own
 * writeback would only start after half a minute.
 */
export class Writeback {
  #builds = 0
  #timer: Timer | null = null
  #writers = 0

  constructor(
    private readonly store: Pick<ImageStore, 'tool' | 'options'>,
    private readonly clock: Clock,
    private readonly logger: Logger,
  ) {}

  async during<T>(build: () => Promise<T>): Promise<T> {
    this.#builds++
    this.#timer ??= this.clock.every(POLL_INTERVAL_MS, () => this.#poll())
    try {
      return await build()
    } finally {
      if (--this.#builds === 0) {
        this.#timer?.cancel()
        this.#timer = null
      }
    }
  }

  #poll(): void {
    if (this.#writers === 0 && dirtyBytes() >= DIRTY_BYTES_THRESHOLD) this.begin()
  }

  /** Starts a syncfs of the image store. */
  begin(): void {
    this.#writers++
    this.store.tool
      .run('sync', ['--root', this.store.options.root])
      .catch((caught: unknown) => this.logger.warn('background sync of layers failed', { error: String(caught) }))
      .finally(() => {
        this.#writers--
      })
  }
}
