import { splitDomain } from '../common/image-reference.js'

export { splitTag } from '../common/image-reference.js'

/** A reference as people write it, without docker.io and library. */
export const familiarName = (reference: string): string =>
  reference.replace(/^docker\.io\//, '').replace(/^library\//, '')

/** The full reference, which `pull` prints at its end. */
export function familiar(reference: string): string {
  const { domain, path } = splitDomain(reference)
  return `${domain}/${path}`
}
