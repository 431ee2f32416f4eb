import { forbidden, isKind } from '../../common/index.js'
import { PROJECT_FILES_LABEL } from '../../common/rules/project-files.js'
import type { ImageService } from '../../runtime/index.js'

/**
 * Refuses an image with the project files of a stack that is not among `stacks`. The managers check only names, and nodes find an
 * image by its digest or ID under any name.
 */
export async function checkProjectFilesOwner(
  images: Pick<ImageService, 'get'>,
  reference: string,
  ...stacks: readonly string[]
): Promise<void> {
  const image = await images.get(reference).catch((error: unknown) => {
    // Creating the container reports that.
    if (isKind(error, 'notFound')) return null
    throw error
  })
  const owner = image?.config?.config?.Labels?.[PROJECT_FILES_LABEL]
  if (owner && !stacks.includes(owner))
    throw forbidden('otherStack', `image ${reference} has the project files of another stack: deploy your own copy`)
}
