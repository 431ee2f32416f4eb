import type { DiskConsumer, DiskStatus } from '#proto'
import { usedPercent as percentOf } from '../../common/disk-usage.js'
import { type Clock, Emitter, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { Executor } from '../contract.js'
import { nextDiskStatus, withConsumers } from './disk-status.js'
import type { FileSystem } from './file-systems.js'

/** How often the disks are read, in ms. It is longer than the interval at which Raft checks its own. */
const POLL_INTERVAL_MS = 3000
/** The consumers of a nearly full disk are measured again after this time at the earliest, in ms, if its status is the same. */
const MEASURE_INTERVAL_MS = 15_000
/** The pause after a measurement, as a multiple of its duration. It bounds the load. */
const PAUSE_FACTOR = { changed: 10, unchanged: 200 }

export interface DiskMonitorModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly read: () => Promise<readonly FileSystem[]>
  /** The usage from which a disk is nearly full, in percent; 0: only a full one is. */
  readonly threshold: () => number
  readonly findConsumers?: (fs: FileSystem, signal: AbortSignal) => Promise<DiskConsumer[]>
}

/** Polls the file systems of the data root for the node's description and metrics. */
export class DiskMonitor {
  #fileSystems: readonly FileSystem[] = []
  #status: DiskStatus | null = null
  #hasPendingChange = false
  #error = ''
  #timer: Timer | null = null
  #polling: Promise<void> | null = null
  #isMeasuring = false
  #measured: { readonly status: DiskStatus | null; readonly endMs: number; readonly durationMs: number } | null = null
  readonly #stopping = new AbortController()
  readonly #changed = new Emitter<void>()

  constructor(private readonly modules: DiskMonitorModules) {}

  /** Resolves when the first status is known. */
  async start(): Promise<void> {
    await this.#poll()
    this.#timer = this.modules.clock.every(POLL_INTERVAL_MS, () => {
      this.#polling ??= this.#poll().finally(() => {
        this.#polling = null
        if (this.#isMeasurementDue()) void this.#measure()
      })
    })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    this.#stopping.abort()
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
    // A change counts at its second poll. By then a leader on this node has begun to hand over.
    this.#hasPendingChange = status !== previous && previous !== null && !this.#hasPendingChange
    if (status === null || status === previous || this.#hasPendingChange) return
    this.#status = status
    this.#log(previous, status)
    this.#changed.emit()
  }

  #isMeasurementDue(): boolean {
    if (!this.#status?.isNearlyFull || this.#isMeasuring || this.#stopping.signal.aborted) return false
    if (this.#measured === null) return true
    const { status, endMs, durationMs } = this.#measured
    const pauseMs =
      status === this.#status
        ? Math.max(MEASURE_INTERVAL_MS, PAUSE_FACTOR.unchanged * durationMs)
        : PAUSE_FACTOR.changed * durationMs
    return this.modules.clock.monotonic() >= endMs + pauseMs
  }

  /** Polls go on meanwhile. Never rejects. */
  async #measure(): Promise<void> {
    const { findConsumers, clock, logger } = this.modules
    const { signal } = this.#stopping
    const before = this.#status
    const fs = this.#fileSystems.find(({ path }) => path === before?.path)
    if (!fs || !findConsumers) return
    const beginMs = clock.monotonic()
    this.#isMeasuring = true
    const consumers = await findConsumers(fs, signal).catch((e: unknown) => {
      if (!signal.aborted) logger.warn('failed to measure what takes the disk space', { error: String(e) })
      return []
    })
    this.#isMeasuring = false
    if (signal.aborted) return
    const current = this.#status
    if (current?.isNearlyFull && current.path === fs.path) this.#status = withConsumers(current, consumers, fs)
    const endMs = clock.monotonic()
    this.#measured = { status: current === before ? this.#status : before, endMs, durationMs: endMs - beginMs }
    if (this.#status !== current) this.#changed.emit()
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
  onDescriptionChange(listener) {
    const stops = [executor.onDescriptionChange?.(listener), disk.onChange(listener)]
    return () => {
      for (const stop of stops) stop?.()
    }
  },
})
