const HUB = 'docker.io'

/** Splits a name into registry and repository path, with the defaults of Docker Hub. */
export function splitDomain(name: string): { domain: string; path: string } {
  const slash = name.indexOf('/')
  const first = slash < 0 ? '' : name.slice(0, slash)
  const isDomain = /[.:]/.test(first) || first === 'localhost' || first.toLowerCase() !== first
  let domain = slash >= 0 && isDomain ? first : HUB
  let path = slash >= 0 && isDomain ? name.slice(slash + 1) : name
  if (domain === 'index.docker.io') domain = HUB
  if (domain === HUB && !path.includes('/')) path = `library/${path}`
  return { domain, path }
}

/** Splits "host:5000/a/b:tag" into repository and tag. */
export function splitTag(reference: string): { repository: string; tag: string } {
  const i = reference.lastIndexOf(':')
  return i > reference.lastIndexOf('/')
    ? { repository: reference.slice(0, i), tag: reference.slice(i + 1) }
    : { repository: reference, tag: '' }
}

const DOMAIN_PART = '(?:[a-zA-Z0-9]|[a-zA-Z0-9][a-zA-Z0-9-]*[a-zA-Z0-9])'
const DOMAIN = `(?:${DOMAIN_PART}(?:\\.${DOMAIN_PART})*|\\[(?:[a-fA-F0-9:]+)\\])(?::[0-9]+)?`
const PATH_PART = '[a-z0-9]+(?:(?:\\.|_|__|-+)[a-z0-9]+)*'
const REFERENCE = new RegExp(
  `^(?:${DOMAIN}/)?${PATH_PART}(?:/${PATH_PART})*(?::[\\w][\\w.-]{0,127})?(?:@[A-Za-z][A-Za-z0-9]*(?:[-_+.][A-Za-z][A-Za-z0-9]*)*:[0-9a-fA-F]{32,})?$`,
)

/** Whether the text is an image reference in the grammar of registries: [domain/]path[:tag][@digest]. */
export const isImageReference = (image: string): boolean => image.length <= 512 && REFERENCE.test(image)
