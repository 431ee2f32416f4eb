import type { ClusterBackend } from '../api/index.js'
import { digestIn } from '../common/rules/backup-images.js'
import { managerImages } from '../manager/index.js'
import { ImagePrefetcher, type ImagePrefetcherModules } from '../worker/index.js'

/** A check needs no request to another node, but a fetch queries all of them. */
const CHECKS = { intervalMs: 15_000, retryMsMax: 600_000 }

export interface ManagerImageModules extends Pick<ImagePrefetcherModules, 'clock' | 'logger'> {
  readonly cluster: Pick<ClusterBackend, 'state' | 'view' | 'fetchImage'>
}

/** Keeps `managerImages` on this node while it is a manager. Returns the function that stops that. */
export function keepManagerImages({ clock, logger, cluster }: ManagerImageModules): () => void {
  const ensureImage: ImagePrefetcherModules['ensureImage'] = (reference, signal) =>
    cluster.fetchImage(reference, { digest: digestIn(reference), onProgress: () => {}, signal })
  const prefetcher = new ImagePrefetcher(CHECKS, { clock, logger, ensureImage })
  const timer = clock.every(CHECKS.intervalMs, () => {
    try {
      prefetcher.keep(cluster.state().controlAvailable ? managerImages(cluster.view()) : [])
    } catch (error) {
      logger.debug("failed to list the manager's images", { error: String(error) })
    }
  })
  return () => {
    timer.cancel()
    prefetcher.keep([])
  }
}
