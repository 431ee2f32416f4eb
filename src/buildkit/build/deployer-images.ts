// Decides which images of this host a deployer's build may read: those that the tasks of its stack may run.
import { isKind } from '../../common/index.js'
import { type Image, type ImageService, parseReference, repositoryOf } from '../../runtime/index.js'
import type { BuildPolicy } from '../contract.js'

/** Implements `BuildScope.mayUseLocalImage`. @throws forbidden for an ID, and for an image of another stack */
export async function mayUseLocalImage(
  images: Pick<ImageService, 'get'>,
  policy: BuildPolicy,
  reference: string,
): Promise<boolean> {
  const name = await policy.resolveImage(reference)
  const image = await images.get(name).catch((caught: unknown) => {
    if (isKind(caught, 'notFound')) return null
    throw caught
  })
  // The host also finds an image that has no name by its digest.
  return image !== null && isInRepository(image, repositoryOf(parseReference(name)))
}

const isInRepository = ({ repoTags, repoDigests }: Image, repository: string): boolean =>
  [...repoTags, ...repoDigests].some((name) => repositoryOf(parseReference(name)) === repository)
