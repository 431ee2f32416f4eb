import type { DiskStatus } from '#proto'
import { usedPercent as percentOf } from '../../common/disk-usage.js'
import { type Clock, Emitter, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { Executor } from '../contract.js'
import { nextDiskStatus } from './disk-status.js'
import type { FileSystem } from './file-systems.js'

/** How often the disks are read, in ms. It is longer than the interval at which Raft checks its own. */
const POLL_INTERVAL_MS = 3000

export interface DiskMonitorModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly read: () => Promise<readonly FileSystem[]>
  /** The usage from which a disk is nearly full, in percent; 0: only a full one is. */
  readonly threshold: () => number
}

/** Polls the file systems of the data root for the node's description and metrics. */
export class DiskMonitor {
  #fileSystems: readonly FileSystem[] = []
  #status: DiskStatus | null = null
  #hasPendingChange = false
  #error = ''
  #timer: Timer | null = null
  #polling: Promise<void> | null = null
  readonly #changed = new Emitter<void>()

  constructor(private readonly modules: DiskMonitorModules) {}

  /** Resolves when the first status is known. */
  async start(): Promise<void> {
    await this.#poll()
    this.#timer = this.modules.clock.every(POLL_INTERVAL_MS, () => {
      this.#polling ??= this.#poll().finally(() => {
        this.#polling = null
      })
    })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    await this.#polling
  }

  /** As of the last poll. */
  get fileSystems(): readonly FileSystem[] {
    return this.#fileSystems
  }

  /** Changes only in steps. */
  get status(): DiskStatus | null {
    return this.#status
  }

  onChange(listener: () => void): () => void {
    return this.#changed.on(listener)
  }

  /** Never rejects. */
  async #poll(): Promise<void> {
    const { read, threshold, logger } = this.modules
    try {
      this.#fileSystems = await read()
      this.#error = ''
    } catch (e) {
      if (String(e) !== this.#error) logger.warn('failed to read disk usage', { error: String(e) })
      this.#error = String(e)
      return
    }
    const previous = this.#status
    const status = nextDiskStatus(previous, this.#fileSystems, threshold())
    // A change counts at its second poll. By then a leader on this node refuses writes, and the report of a full disk
    // is not the write that fails its log.
    this.#hasPendingChange = status !== previous && previous !== null && !this.#hasPendingChange
    if (status === null || status === previous || this.#hasPendingChange) return
    this.#status = status
    this.#log(previous, status)
    this.#changed.emit()
  }

  #log(previous: DiskStatus | null, status: DiskStatus): void {
    const { logger } = this.modules
    const { path, usedPercent, inodesUsedPercent, isReadOnly } = status
    const fields = { path, usedPercent, inodesUsedPercent, isReadOnly }
    if (status.isFull && !previous?.isFull) logger.warn('disk cannot be written: this node gets no new tasks', fields)
    else if (status.isNearlyFull && !previous?.isNearlyFull) logger.warn('disk is nearly full', fields)
    else if (!status.isNearlyFull && previous?.isNearlyFull) logger.info('disk is no longer nearly full', fields)
  }
}

/** An executor that also describes the node's disk. */
export const withDiskStatus = (executor: Executor, disk: DiskMonitor): Executor => ({
  ...executor,
  describe: async () => ({ ...(await executor.describe()), disk: disk.status }),
  async sampleUsage() {
    const report = (await executor.sampleUsage?.()) ?? null
    const percentages = disk.fileSystems.map(percentOf)
    return report && percentages.length > 0 ? { ...report, diskUsedPercent: Math.max(...percentages) } : report
  },
  onDescriptionChange: (listener) => disk.onChange(listener),
})
