import { diskUsageAt, inodesUsedPercent, usedPercent } from '../common/disk-usage.js'
import type { Clock, Timer } from '../common/index.js'
import { isKind, ShoalError } from '../common/index.js'
import type { Logger } from '../common/log.js'

const POLL_INTERVAL_MS = 60_000
/** An image that has just arrived is probably about to be used, so it is kept this long. */
const MIN_IMAGE_AGE_MS = 600_000

interface UnusedImage {
  readonly id: string
  readonly names: readonly string[]
  /** The time at which the image was last tagged on this host, in ms of the wall clock, or 0 if it never was. */
  readonly lastTaggedMs: number
  /** The time at which the image was last pulled, loaded or built. It is absent if an older version did that. */
  readonly arrivedMs?: number
}

/** The time from which an image's age counts; 0 if that is not known. */
const ageStartMs = ({ lastTaggedMs, arrivedMs = 0 }: UnusedImage): number => Math.max(lastTaggedMs, arrivedMs)

/** What the removal of images needs of the daemon. */
export interface ImageGcModules {
  readonly clock: Clock
  readonly logger: Logger
  /** How full the disk may be, in percent, before images are removed; 0: they never are. */
  readonly threshold: () => number
  readonly usedPercent: () => Promise<number>
  /** The images that neither a container nor a service needs. */
  readonly unused: () => Promise<readonly UnusedImage[]>
  readonly remove: (name: string) => Promise<unknown>
}

/** Returns how full the disk is, by space or by inodes, whichever is higher. */
export async function usedPercentAt(path: string): Promise<number> {
  const usage = await diskUsageAt(path)
  return Math.max(usedPercent(usage), inodesUsedPercent(usage))
}

/** Removes unused images, oldest first, while disk usage is above the threshold. */
export class ImageGc {
  readonly #timer: Timer
  readonly #startedMs: number
  #running: Promise<void> | null = null

  constructor(private readonly deps: ImageGcModules) {
    this.#startedMs = deps.clock.now()
    this.#timer = deps.clock.every(POLL_INTERVAL_MS, () => void this.runOnce())
  }

  /** Runs one garbage collection pass. Never rejects. */
  runOnce(): Promise<void> {
    this.#running ??= this.#collect()
      .catch((e: unknown) =>
        this.deps.logger.warn('image garbage collection failed', { error: ShoalError.from(e).message }),
      )
      .finally(() => {
        this.#running = null
      })
    return this.#running
  }

  async stop(): Promise<void> {
    this.#timer.cancel()
    await this.#running
  }

  async #collect(): Promise<void> {
    const { logger, threshold, usedPercent } = this.deps
    const isFull = async (): Promise<boolean> => threshold() > 0 && (await usedPercent()) > threshold()
    if (!(await isFull())) return
    await this.removeUnused(isFull, 'disk usage exceeded image-gc-threshold')
    if (await isFull()) logger.warn('disk usage still exceeds image-gc-threshold and no unused images are left', {})
  }

  /** Removes unused images, oldest first, while `isFull` holds. Resolves with whether it has removed any; never without a threshold. */
  async removeUnused(isFull: () => Promise<boolean>, cause: string): Promise<boolean> {
    const { clock, logger, threshold, unused, remove } = this.deps
    if (threshold() === 0 || !(await isFull())) return false
    // An image without a time may have arrived just before the upgrade.
    const old = (await unused())
      .filter((i) => (ageStartMs(i) || this.#startedMs) <= clock.now() - MIN_IMAGE_AGE_MS)
      .sort((a, b) => ageStartMs(a) - ageStartMs(b))
    const removed: string[] = []
    for (const image of old) {
      if (!(await isFull())) break
      for (const name of image.names.length > 0 ? image.names : [image.id])
        await remove(name).then(
          () => removed.push(name),
          (e: unknown) => {
            // A conflict: a container uses the image by now, or another image is based on it.
            if (!isKind(e, 'conflict') && !isKind(e, 'notFound'))
              logger.warn('failed to remove an unused image', { image: name, error: ShoalError.from(e).message })
          },
        )
    }
    if (removed.length > 0) logger.info(`${cause}: removed unused images`, { removed })
    return removed.length > 0
  }
}
