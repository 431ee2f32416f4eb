import { access, constants, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { type KeyedMutex, ShoalError } from '../../common/index.js'
import type { RuntimeModules } from '../options.js'
import type { LayerTool } from '../snapshot/layer-tool.js'
import { blockGroupBytes, isMetadataFull } from './allocation.js'
import { uncommittedBytes } from './host-space.js'
import type { ImageMonitor } from './image-monitor.js'
import type { PauseStatus } from './pause-history.js'
import { hasVolumeImage, hostObstacle, VolumeImage, type WithWriters, withoutWorkSpace } from './volume-image.js'

/** The file system of a volume with a size. Used and available space are counted as by `df`. */
export interface SizeStatus {
  readonly sizeBytes: number
  readonly usedBytes: number
  readonly availableBytes: number
  /** Why containers cannot write to it; "" if they can. */
  readonly mountError: string
  /** Why a full data root would harm it. */
  readonly reserveError?: string
  /** Its metadata is nearly full and cannot grow, whatever is available for data. */
  readonly isMetadataFull?: boolean
  /** How long its writers have waited. */
  readonly pauses?: PauseStatus
}

/** This host's volumes that have a size, by name. */
export interface VolumeSizes {
  /** Why this host cannot have any; "" if it can. */
  obstacle(): string
  /** The space that the data root has for further ones now; null if it cannot be read. */
  hostFreeBytes(): number | null
  /** As they were last measured. */
  statuses(): ReadonlyMap<string, SizeStatus>
  /** Measures all of them. Never rejects. */
  refresh(): Promise<ReadonlyMap<string, SizeStatus>>
  /** Grows a volume while it is in use. Does nothing if it has no size, or is that large. @throws conflict `noSpace` */
  grow(name: string, sizeBytes: number): Promise<void>
  /** Calls `read` with the directory `_data` of a snapshot, and deletes that afterwards. One at a time for a volume. */
  withSnapshot<T>(name: string, read: (directory: string) => Promise<T>): Promise<T>
}

export interface SizeModules extends Pick<RuntimeModules, 'clock' | 'logger'> {
  readonly root: string
  readonly tool: LayerTool
  readonly locks: KeyedMutex
  readonly monitor: ImageMonitor
  readonly writersOf: (name: string) => WithWriters
  /** Called with the volume's lock. */
  readonly onGrown: (name: string, sizeBytes: number) => Promise<void>
}

/** An active copy stays mounted, also while the daemon does not run. Methods outside the interface need the volume's lock. */
export class LocalVolumeSizes implements VolumeSizes {
  readonly #statuses = new Map<string, SizeStatus>()
  /** The loop devices of unmounted images, until their last user has gone. */
  readonly #unusedDevices = new Set<string>()

  constructor(private readonly modules: SizeModules) {}

  obstacle = hostObstacle
  statuses = (): ReadonlyMap<string, SizeStatus> => this.#statuses

  hostFreeBytes(): number | null {
    try {
      return Math.max(0, uncommittedBytes(this.modules.root))
    } catch {
      // The disk monitor reports a data root that fails.
      return null
    }
  }

  /** Mounts a volume that has become active, if it has a size. A failure is logged, and becomes its status. */
  async add(name: string): Promise<void> {
    if (!(await hasVolumeImage(join(this.modules.root, name)))) return
    try {
      await this.mount(name)
      await this.#image(name).removeSnapshot()
    } catch (e) {
      this.modules.logger.error('failed to mount volume', { name, error: ShoalError.from(e).message })
    }
  }

  delete(name: string): void {
    this.#statuses.delete(name)
  }

  /** Returns the directory with the data. @throws conflict `mountFailed` */
  async mount(name: string): Promise<string> {
    const image = this.#image(name)
    try {
      await image.mount()
      if (this.#statuses.get(name)?.mountError !== '') await this.modules.monitor.check()
      this.#statuses.set(name, await this.#measure(name))
      return image.data
    } catch (e) {
      const { message: mountError } = ShoalError.from(e)
      const sizeBytes = await image.fileBytes().catch(() => 0)
      this.#statuses.set(name, { sizeBytes, usedBytes: 0, availableBytes: 0, mountError })
      throw new ShoalError('conflict', 'mountFailed', `volume ${name}: ${mountError}`, { name })
    }
  }

  /** Unmounts the image in a copy's directory, if there is one. */
  async unmount(directory: string): Promise<void> {
    const devices = await new VolumeImage(directory, this.modules.tool).unmount()
    for (const device of devices) await this.#removeDevice(device)
  }

  async #removeUnusedDevices(): Promise<void> {
    for (const device of [...this.#unusedDevices]) await this.#removeDevice(device)
  }

  async #removeDevice(device: string): Promise<void> {
    this.#unusedDevices.delete(device)
    await this.modules.tool.run('loop-remove', ['--source', device]).catch(() => this.#unusedDevices.add(device))
  }

  async refresh(): Promise<ReadonlyMap<string, SizeStatus>> {
    void this.#removeUnusedDevices()
    for (const [name, before] of [...this.#statuses]) {
      // One that is not mounted keeps its status until a container needs it.
      const status = await this.#measure(name).catch(() => before)
      if (this.#statuses.get(name) === before) this.#statuses.set(name, status)
    }
    return this.#statuses
  }

  grow(name: string, sizeBytes: number): Promise<void> {
    return this.modules.locks.run(name, async () => {
      if ((this.#statuses.get(name)?.sizeBytes ?? sizeBytes) >= sizeBytes) return
      await this.mount(name)
      const image = this.#image(name)
      await this.modules.monitor.balancer.exclusively(image, () => image.grow(sizeBytes))
      this.#statuses.set(name, await this.#measure(name))
      await this.modules.onGrown(name, sizeBytes)
    })
  }

  async withSnapshot<T>(name: string, read: (directory: string) => Promise<T>): Promise<T> {
    const { locks, clock, writersOf } = this.modules
    const image = this.#image(name)
    try {
      const directory = await locks.run(name, async () => {
        if (this.#statuses.has(name)) await this.mount(name)
        return image.snapshot(clock.now(), writersOf(name))
      })
      return await read(directory)
    } finally {
      await locks.run(name, () => image.removeSnapshot())
    }
  }

  async #measure(name: string): Promise<SizeStatus> {
    const [{ monitor }, image, before] = [this.modules, this.#image(name), this.#statuses.get(name)]
    const wasBalancing = await monitor.balancer.isBusy(image)
    const now = {
      ...(await measure(image)),
      reserveError: monitor.reserveError(image.directory),
      pauses: monitor.pauses.status(name),
    }
    if (before?.sizeBytes !== now.sizeBytes || !(wasBalancing || (await monitor.balancer.isBusy(image)))) return now
    // A block group is not available while it is relocated. That must not raise an alert, or end a standby's snapshots.
    const { usedBytes, availableBytes } = before
    const lostBytes = availableBytes - now.availableBytes
    return lostBytes > 0 && lostBytes <= blockGroupBytes(now.sizeBytes) ? { ...now, usedBytes, availableBytes } : now
  }

  #image(name: string): VolumeImage {
    return new VolumeImage(join(this.modules.root, name), this.modules.tool)
  }
}

async function measure(image: VolumeImage): Promise<SizeStatus> {
  const { data } = image
  const { blocks, bfree, bavail, bsize } = await statfs(data)
  const mountError = await access(data, constants.W_OK).then(
    () => '',
    () => 'its file system has become read-only after an error',
  )
  // The monitor logs why it cannot be read.
  const allocation = await image.allocation().catch(() => null)
  return {
    sizeBytes: withoutWorkSpace(blocks * bsize),
    usedBytes: (blocks - bfree) * bsize,
    availableBytes: bavail * bsize,
    mountError,
    isMetadataFull: allocation !== null && isMetadataFull(allocation),
  }
}
