// Finds the images that a scheduled update leaves to a deploy, since only the command gives a new VOLUME a place in the project's data.
import { posix } from 'node:path'
import type { ReadView } from '../../store/index.js'
import { mountsOf } from '../projects/record.js'
import { type TagUse, tagUseOf } from '../projects/tags.js'

/** An update whose image declares volumes that its service lacks. */
export interface NewVolumes extends TagUse {
  readonly paths: readonly string[]
  /** The digest that the service runs. */
  readonly runningDigest: string
}

const cleanPath = (path: string): string => posix.resolve('/', path)

/** Returns the updates with a VOLUME that the running image lacks, and at which the service mounts nothing. */
export async function findNewVolumes(
  view: ReadView,
  updates: readonly TagUse[],
  fetchVolumes: (reference: string) => Promise<readonly string[]>,
): Promise<NewVolumes[]> {
  // Registries count each request as a pull.
  const known = new Map<string, string[]>()
  const volumesOf = async (reference: string): Promise<string[]> => {
    if (!known.has(reference)) known.set(reference, [...new Set((await fetchVolumes(reference)).map(cleanPath))])
    return known.get(reference)!
  }
  const found: NewVolumes[] = []
  for (const update of updates) {
    const spec = view.byName('service', update.service)!.spec!
    const runningDigest = tagUseOf(spec)!.digest
    const targets = mountsOf(spec).map(({ target }) => cleanPath(target))
    const unmounted = (await volumesOf(`${update.image}@${update.digest}`)).filter((path) => !targets.includes(path))
    const present = unmounted.length > 0 ? await volumesOf(`${update.image}@${runningDigest}`) : []
    const paths = unmounted.filter((path) => !present.includes(path))
    if (paths.length > 0) found.push({ ...update, paths, runningDigest })
  }
  return found
}
