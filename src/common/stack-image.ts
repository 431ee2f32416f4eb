/** Images named `stack.shoal/STACK/NAME` belong to a stack. They exist only on nodes: no registry is asked for them. */
export const STACK_IMAGE_DOMAIN = 'stack.shoal'

/** Null for any other image. */
export function stackOfImage(reference: string): string | null {
  const [domain, stack = '', name] = reference.split('/')
  return domain === STACK_IMAGE_DOMAIN && name ? stack : null
}
