// Resolves the images that a deployer's routes and builds name.
import type { Caller } from '#proto'
import { isImageReference } from '../../common/image-reference.js'
import { mayBeImageId, unambiguousImageName } from '../../common/rules/stack-image.js'
import type { ApiModules } from '../contract.js'

/**
 * Returns the reference by which a deployer's stack may read an image. No engine takes it for an ID.
 *
 * @param reader the user of a route, who may also read the images of their other stacks; null for a build
 * @throws forbidden `otherStack` for an ID, and for an image of another stack
 */
export async function resolveDeployerImage(
  { cluster, engine }: Pick<ApiModules, 'cluster' | 'engine'>,
  { stack, reference: given }: { readonly stack: string; readonly reference: string },
  reader: Caller | null,
): Promise<string> {
  const reference = unambiguousImageName(given)
  const isName = isImageReference(reference) && !mayBeImageId(reference)
  const local = isName ? await engine.images.identify(reference) : null
  // A route fetches the image from the node that has it. With the lookup of a tag, the leader stores its owner.
  if (isName && !local && reader && !reference.includes('@')) await cluster.nodeProxy()?.queryImage(reference)
  const builtFor = local?.isPublished ? undefined : local?.project
  await cluster.features().stackPolicy.authorizeImage({ stack, reference, builtFor }, reader)
  return reference
}
