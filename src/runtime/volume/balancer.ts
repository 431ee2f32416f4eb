// Keeps unallocated space and spare metadata in sized volumes (docs/internals/volumes.md, "Block groups").
import { isOutOfSpace, KeyedMutex } from '../../common/index.js'
import { type Allocation, balanceFilters, isMetadataFull } from './allocation.js'
import { growMetadata, plannedGrowth } from './spare-metadata.js'
import type { VolumeImage } from './volume-image.js'

export class Balancer {
  /** By the image's id, since its directory can be renamed. */
  readonly #locks = new KeyedMutex()
  readonly #relocating = new Set<string>()

  /** Runs `change` between two relocations. btrfs refuses a resize during one, and before Linux 5.16 also a send. */
  async exclusively<T>(image: VolumeImage, change: () => Promise<T>): Promise<T> {
    return this.#locks.run(await image.id(), change)
  }

  async isBusy(image: VolumeImage): Promise<boolean> {
    return this.#relocating.has(await image.id())
  }

  /** Relocates block groups while that is due and frees space, and then grows the metadata. Returns whether nothing more is due. */
  async balance(image: VolumeImage, signal: AbortSignal): Promise<boolean> {
    let allocation = await image.allocation()
    while (allocation && balanceFilters(allocation).length > 0) {
      const before = allocation
      await this.#relocate(image, () => relocateOne(image, before, signal))
      allocation = await image.allocation()
      const hasFreed = (type: 'data' | 'metadata'): boolean =>
        (allocation?.[type].totalBytes ?? 0) < before[type].totalBytes
      if (!hasFreed('data') && !hasFreed('metadata')) break
    }
    if (await image.hasWorkSpace()) await this.#relocate(image, () => image.removeWorkSpace())
    const growth = allocation && plannedGrowth(allocation)
    // This takes no lock, since neither a send nor a resize has to wait for it.
    if (growth) allocation = await growMetadata(image, growth, signal).then(() => image.allocation())
    return !allocation || (balanceFilters(allocation).length === 0 && !plannedGrowth(allocation))
  }

  async #relocate(image: VolumeImage, relocate: () => Promise<void>): Promise<void> {
    const id = await image.id()
    await this.#locks.run(id, () => {
      this.#relocating.add(id)
      return relocate().finally(() => this.#relocating.delete(id))
    })
  }
}

async function relocateOne(image: VolumeImage, allocation: Allocation, signal: AbortSignal): Promise<void> {
  const relocate = async (): Promise<void> => {
    for (const filter of balanceFilters(allocation)) if (await image.balance(filter, signal)) return
  }
  try {
    await relocate()
  } catch (caught) {
    // A balance writes metadata too.
    if (!isOutOfSpace(caught) || !isMetadataFull((await image.allocation()) ?? allocation)) throw caught
    await image.addWorkSpace()
    await relocate()
  }
}
