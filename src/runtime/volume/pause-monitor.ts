// Measures how long the writers of sized volumes wait (docs/internals/volumes.md, "Pauses").
import { constants } from 'node:fs'
import { open, readFile, realpath } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { type Clock, ShoalError, type Timer } from '../../common/index.js'
import { volumeLoopDevices } from '../../common/mount-table.js'
import { PauseHistory, type PauseStatus } from './pause-history.js'
import { FROZEN_MS_MAX, type VolumeImage, type WithWriters } from './volume-image.js'

const PROBE_MS = 1000
/** A volume is probed only if this much was written to its device since the last check. A probe writes less. */
const BUSY_BYTES = 256 * 1024
const SECTOR_BYTES = 512
const BLOCK = Buffer.alloc(4096)

interface WatchedVolume {
  readonly id: string
  readonly image: VolumeImage
  /** The file in /sys/block with the counters of its loop device. */
  readonly statFile: string
  readonly history: PauseHistory
  writtenBytes: number | null
}

/** Records the freezes of each active copy, and times a flushed write while it is busy, since btrfs delays writers too. */
export class PauseMonitor {
  /** By the volume's name. */
  #volumes = new Map<string, WatchedVolume>()
  #timer: Timer | null = null

  constructor(private readonly clock: Clock) {}

  /** Replaces the watched copies. */
  async watch(copies: readonly { readonly id: string; readonly image: VolumeImage }[]): Promise<void> {
    const volumes = new Map<string, WatchedVolume>()
    for (const { id, image } of copies) {
      const name = basename(image.directory)
      const known = this.#volumes.get(name)
      const [device = ''] = volumeLoopDevices([await realpath(image.top).catch(() => image.top)])
      const statFile = join('/sys/block', basename(device), 'stat')
      const isKnown = known?.id === id && known.statFile === statFile
      volumes.set(name, isKnown ? known : { id, image, statFile, history: new PauseHistory(), writtenBytes: null })
    }
    this.#volumes = volumes
  }

  /** Begins the probes. They end by themselves when no volume is watched. */
  start(): void {
    if (this.#timer || this.#volumes.size === 0) return
    const timer = this.clock.after(PROBE_MS, async () => {
      // One probe runs at a time, since a waiting one blocks a thread of libuv's pool.
      // A volume that is full or being unmounted gets no sample.
      for (const volume of this.#volumes.values()) await this.#probe(volume).catch(() => {})
      if (this.#timer !== timer) return
      this.#timer = null
      this.start()
    })
    this.#timer = timer
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = null
  }

  status(name: string): PauseStatus | undefined {
    return this.#volumes.get(name)?.history.status(this.clock.monotonic())
  }

  /** Returns a function like `withWriters` that records the volume's freezes. */
  recording(name: string, withWriters: WithWriters): WithWriters {
    const record = (ms: number): void => this.#volumes.get(name)?.history.add('freeze', ms, this.clock.monotonic())
    return (device, snapshot) =>
      withWriters(device, async (cgroups) => {
        const frozenMs = await snapshot(cgroups).catch((caught: unknown) => {
          if (ShoalError.from(caught).fields.errno === 'ETIMEDOUT') record(FROZEN_MS_MAX)
          throw caught
        })
        if (cgroups.length > 0) record(frozenMs)
        return frozenMs
      })
  }

  async #probe(volume: WatchedVolume): Promise<void> {
    const { clock } = this
    const before = volume.writtenBytes
    // The seventh field has the written sectors (the kernel's Documentation/block/stat.rst).
    volume.writtenBytes = SECTOR_BYTES * Number((await readFile(volume.statFile, 'utf8')).trim().split(/\s+/)[6])
    if (before === null || volume.writtenBytes - before < BUSY_BYTES) return
    const path = join(volume.image.top, 'snapshots/probe')
    const file = await open(path, constants.O_WRONLY | constants.O_CREAT | constants.O_DSYNC, 0o600)
    try {
      const beganMs = clock.monotonic()
      await file.write(BLOCK, 0, BLOCK.length, 0)
      volume.history.add('write', clock.monotonic() - beganMs, clock.monotonic())
    } finally {
      await file.close()
    }
  }
}
