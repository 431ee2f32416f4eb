import { digestIn } from '../../common/rules/backup-images.js'
import { STACK_IMAGE_DOMAIN, stackOfImage } from '../../common/rules/stack-image.js'
import { fullTag } from '../images/stored-tags.js'
import type { ReadView } from '../store/index.js'
import type { ServiceContext } from './context.js'
import { isNameGranted } from './grants.js'
import { asConflicts, type Denial, denied, needsGrant, shown } from './scope.js'
import { listStacks } from './stack-names.js'

/** Returns the stack that an image is named after, or was built for in the cluster. Null for others, such as a registry's. */
export function imageOwner(view: ReadView, reference: string): string | null {
  const named = stackOfImage(reference)
  if (named !== null) return named
  const digest = digestIn(reference)
  const tag = view.get('imageTag', fullTag(reference))
  if (!tag?.project || (digest && digest !== tag.digest)) return null
  // `compose build` sets the same label, for projects that are not stacks.
  const isStack =
    listStacks(view).includes(tag.project) ||
    view.list('stackRevision').some(({ stack }) => stack === tag.project) ||
    view.cluster()?.access?.users.some(({ stacks }) => stacks.includes(tag.project))
  return isStack ? tag.project : null
}

/** Checks that an image which a service runs or mounts is not another stack's. */
export function checkImage(image: string, { scope }: ServiceContext): Denial[] {
  const { view, stack } = scope
  const owner = image === '' ? null : imageOwner(view, image)
  if (owner === null || owner === stack) return []
  if (stackOfImage(image) !== null)
    return denied(`it belongs to stack ${shown(owner)}: load it as ${STACK_IMAGE_DOMAIN}/${stack}/NAME`)
  const name = fullTag(image)
  if (isNameGranted(view, stack, 'image', name)) return []
  return asConflicts(`image ${image}`, needsGrant('image', name, `image ${shown(name)} was built for another stack`))
}
