import { isKind, ShoalError } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { Digest, LocalImageService } from '../runtime/index.js'

/** What finding the images of services needs of the daemon. */
export interface ServiceImagesModules {
  readonly logger: Logger
  readonly images: Pick<LocalImageService, 'list' | 'share'>
  readonly isInSwarm: () => boolean
  /** The images in the current and previous specifications of all services. Rejects if no manager answers. */
  readonly references: () => Promise<readonly string[]>
}

/**
 * The ids of the local images that prune and image GC must keep: those that a service's current or previous
 * specification names. Every node keeps its copy, so that nodes which clean up at the same time cannot each rely on the
 * other's. If no manager answers, all images are kept that no registry is known to have.
 */
export async function serviceImages(m: ServiceImagesModules): Promise<ReadonlySet<Digest>> {
  const kept = new Set<Digest>()
  if (!m.isInSwarm()) return kept
  const find = (reference: string) =>
    m.images.share.find(reference).catch((e: unknown) => {
      if (isKind(e, 'invalid') || isKind(e, 'notFound')) return null
      throw e
    })
  const references = await m.references().catch((e: unknown) => {
    const error = ShoalError.from(e).message
    m.logger.warn('failed to list the images of services: keeping all images that are in no registry', { error })
    return null
  })
  if (references !== null) {
    for (const found of await Promise.all(references.map(find))) if (found) kept.add(found.id)
    return kept
  }
  for (const { id, repoTags } of await m.images.list())
    if (!(await Promise.all(repoTags.map(find))).some((found) => found?.isPublished)) kept.add(id)
  return kept
}
