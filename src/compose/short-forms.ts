import { parseVolume } from './mounts.js'
import { absolutePath } from './paths.js'
import { parsePort } from './ports.js'
import { type Mount, type Port, ports, volumes } from './service-fields.js'
import { DocumentPath, type Tree } from './tree.js'

export { shellWords } from './shell-words.js'

/** Reads the value of --publish into ports of a service. */
export const parsePublished = (text: string): readonly Port[] =>
  ports.read(parsePort(text, DocumentPath.top) as Tree[], DocumentPath.top)

/** Reads the value of --volume into a mount of a service. Relative paths start at `directory`. */
export function parseMount(text: string, directory: string): Mount {
  const mount = parseVolume(text, DocumentPath.top)
  if (mount.type === 'bind') mount.source = absolutePath(String(mount.source), { directory, home: '~' })
  return volumes.read([mount], DocumentPath.top)[0]!
}
