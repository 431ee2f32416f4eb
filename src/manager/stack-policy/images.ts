import { STACK_IMAGE_DOMAIN, stackOfImage } from '../../common/stack-image.js'
import type { ServiceContext } from './context.js'
import { type Denial, denied, shown } from './scope.js'

/** Checks that an image which a service runs or mounts is not another stack's. */
export function checkImage(image: string, { scope }: ServiceContext): Denial[] {
  const stack = stackOfImage(image)
  if (stack === null || stack === scope.stack) return []
  return denied(`it belongs to stack ${shown(stack)}: load it as ${STACK_IMAGE_DOMAIN}/${scope.stack}/NAME`)
}
