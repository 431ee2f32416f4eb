import { type DiskUsage, inodesUsedPercent, usedPercent } from '../common/disk-usage.js'
import { type Clock, notFound } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { digestIn } from '../common/rules/backup-images.js'
import type { Engine } from '../engine/index.js'
import type { LocalImageService } from '../runtime/index.js'
import { askForSpareImages, type ImageDistribution, SpareImages, type SwarmContext } from '../worker/index.js'
import type { ImageGc } from './image-gc.js'

/** The usage that counts as nearly full if `disk-warning-threshold` is 0, in percent. */
const FULL_PERCENT = 95
/**
 * The percentage points before the disk is nearly full at which spare copies are removed, so that they cause no alert.
 */
const MARGIN_PERCENT = 2

/** What the spare copies of images need of the daemon. */
export interface SpareImagesDeps {
  readonly clock: Clock
  readonly logger: Logger
  readonly file: string
  readonly images: Pick<LocalImageService, 'store' | 'pull' | 'remove'>
  readonly containers: Pick<Engine['containers'], 'userOfImage'>
  readonly distribution: Pick<ImageDistribution, 'fetch'>
  readonly imageGc: Pick<ImageGc, 'removeUnused'>
  readonly swarm: () => SwarmContext | null
  readonly diskUsage: () => Promise<DiskUsage>
  /** The setting `disk-warning-threshold`. */
  readonly warningPercent: () => number
}

/** Starts to keep spare copies of images. A pull that lacks space then removes unused images, and after those spare copies. */
export function startSpareImages(deps: SpareImagesDeps): SpareImages {
  const { images, containers, distribution, imageGc, swarm, diskUsage, warningPercent } = deps
  const isNearlyFull = async (bytes: number): Promise<boolean> => {
    const now = await diskUsage()
    const usage = { ...now, usedBytes: now.usedBytes + bytes, availableBytes: now.availableBytes - bytes }
    return Math.max(usedPercent(usage), inodesUsedPercent(usage)) >= (warningPercent() || FULL_PERCENT) - MARGIN_PERCENT
  }
  const spares = new SpareImages({
    ...deps,
    ask: async (request) => {
      const context = swarm()
      return context && askForSpareImages(context, request)
    },
    has: async (reference) => images.store.find(reference) !== null,
    // A node of another architecture needs the registry. It gets no login, and a tag may mean another image there.
    fetch: (reference, options) =>
      distribution.fetch(reference, options, async () => {
        if (digestIn(reference) === '')
          throw notFound('noDigest', `no registry is asked for a spare copy of ${reference}`)
        return images.pull(reference, options)
      }),
    remove: async (reference) => {
      const found = images.store.find(reference)
      // A user may have built or tagged an image of that name since.
      if (!found?.reference?.manifest || found.record.isMadeHere)
        throw notFound('noSuchImage', `no spare copy of ${reference}`)
      return images.remove(reference, { force: false, prune: true, inUse: (id) => containers.userOfImage(id) })
    },
    isShort: async (bytes) => {
      await imageGc.removeUnused(() => isNearlyFull(bytes), 'a spare copy needs space')
      return isNearlyFull(bytes)
    },
  })
  images.store.reclaimSpace = async (bytes) => {
    const lacksSpace = async (): Promise<boolean> => (await diskUsage()).availableBytes < bytes
    const hasRemovedUnused = await imageGc.removeUnused(lacksSpace, 'a pull needs space')
    return (await spares.release(lacksSpace)) || hasRemovedUnused
  }
  return spares
}
