const CONTAINER_VERBS =
  'json|top|logs|stats|changes|export|attach|attach/ws|wait|start|stop|restart|kill|pause|unpause|rename|update|resize|exec|archive'

/** Paths with names that no object can have. dockerd looks for them all the same. */
const NAMED: readonly (readonly [RegExp, (name: string) => string])[] = [
  [new RegExp(`^/containers/(.+/.+?)/(?:${CONTAINER_VERBS})$`), (name) => `No such container: ${name}`],
  [/^\/volumes\/(.+\/.+)$/, (name) => `get ${name}: no such volume`],
  [/^\/networks\/(.+\/.+?)(?:\/(?:connect|disconnect))?$/, (name) => `network ${name} not found`],
]

/**
 * The error for an unknown path. Names with slashes make such paths: "docker inspect" asks for an image as a container
 * first.
 */
export function unknownPath(path: string): string {
  const plain = path.replace(/^\/v\d+\.\d+(?=\/)/, '')
  for (const [pattern, message] of NAMED) {
    const name = pattern.exec(plain)?.[1]
    if (name) return message(name)
  }
  return 'page not found'
}
