/** Images named `stack.shoal/STACK/NAME` belong to a stack. They exist only on nodes: no registry is asked for them. */
export const STACK_IMAGE_DOMAIN = 'stack.shoal'

const PATH_COMPONENT = /^[a-z0-9]+(?:(?:__?|-+)[a-z0-9]+)*$/
/** Precedes a stack's name in hexadecimal. The name itself has no dot, since its services' names have none. */
const HEX_PREFIX = 'hex.'

/** Returns `stack.shoal/STACK`. A name that an image reference cannot contain, such as `my_-app`, is encoded. */
export const stackImagePrefix = (stack: string): string =>
  `${STACK_IMAGE_DOMAIN}/${PATH_COMPONENT.test(stack) ? stack : HEX_PREFIX + Buffer.from(stack).toString('hex')}`

/** Returns the stack that an image belongs to by its name, or null. */
export function stackOfImage(reference: string): string | null {
  const [domain, stack = '', name] = reference.split('/')
  if (domain !== STACK_IMAGE_DOMAIN || !name) return null
  return stack.startsWith(HEX_PREFIX) ? Buffer.from(stack.slice(HEX_PREFIX.length), 'hex').toString() : stack
}

/** The error of a deployer's lookup of an image that was built for another stack. The command recognizes it. */
export const foreignImageMessage = (name: string): string => `image ${name} belongs to another stack`

/** Whether an engine may take a reference for an image's ID, or for the beginning of one. */
export const mayBeImageId = (reference: string): boolean => /^(?:sha256:|[0-9a-f]{1,64}$)/.test(reference)

/** Gives a name of hexadecimal digits, such as `db`, its default tag. An engine then finds the image by that name only. */
export const unambiguousImageName = (reference: string): string =>
  /^[0-9a-f]{1,63}$/.test(reference) ? `${reference}:latest` : reference
