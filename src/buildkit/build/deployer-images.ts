// Decides which images of this host a deployer's build may read: those that the tasks of its stack may run.
import { forbidden, isKind } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { foreignImageMessage, stackOfImage } from '../../common/rules/stack-image.js'
import { type Image, type ImageService, parseReference, repositoryOf } from '../../runtime/index.js'
import type { BuildPolicy } from '../contract.js'
import { adminOnly } from './deployer-rules.js'

/** Implements `BuildScope.mayUseLocalImage`. @throws forbidden for an ID, and for an image of another stack */
export async function mayUseLocalImage(
  images: Pick<ImageService, 'get' | 'identify'>,
  { stack, grantedImages }: BuildPolicy,
  reference: string,
): Promise<boolean> {
  const shown = printable(reference, 200)
  if (/^(?:sha256:|[0-9a-f]{64}$)/.test(reference)) throw adminOnly(`the image ID ${shown}`, "give the image's name")
  const named = parseReference(reference)
  const repository = repositoryOf(named)
  const owner = stackOfImage(repository)
  if (owner !== null && owner !== stack) throw forbidden('otherStack', foreignImageMessage(shown))
  const image = await images.get(reference).catch((caught: unknown) => {
    if (isKind(caught, 'notFound')) return null
    throw caught
  })
  // The host also finds an image by a prefix of its ID, and one without a name by its digest.
  if (!image || !isInRepository(image, repository)) return false
  if (owner !== null) return true
  const { isPublished, project = stack } = (await images.identify(reference)) ?? {}
  const name = `${repository}:${named.tag ?? 'latest'}`
  const isGranted = !named.digest && grantedImages.some((granted) => granted.toLowerCase() === name.toLowerCase())
  if (isPublished || project === stack || isGranted) return true
  throw forbidden(
    'otherStack',
    `${foreignImageMessage(shown)}: an admin can allow it with "shoal stack allow ${stack} --image ${name}"`,
  )
}

const isInRepository = ({ repoTags, repoDigests }: Image, repository: string): boolean =>
  [...repoTags, ...repoDigests].some((name) => repositoryOf(parseReference(name)) === repository)
