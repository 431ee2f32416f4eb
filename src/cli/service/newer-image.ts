import { printable } from '../../common/printable.js'
import type { Api } from '../api.js'

/**
 * A forced update keeps the digest in the specification. Returns a warning if the tag has a newer image on this host,
 * and otherwise "". No registry is asked.
 */
export async function newerImageWarning(
  api: Pick<Api, 'get'>,
  { image, updatedAt }: { readonly image: string; readonly updatedAt: string },
): Promise<string> {
  const [tag = '', digest] = image.split('@')
  if (!digest || !/:[^/]+$/.test(tag)) return ''
  // The host may lack the image, and a deployer may not inspect it.
  const createdAt = (name: string): Promise<string | null> =>
    api.get<{ Created: string }>(`/images/${name}/json`).then(
      ({ Created }) => Created,
      () => null,
    )
  const [tagged, pinned] = await Promise.all([createdAt(tag), createdAt(image)])
  const isNewer = tagged !== null && Date.parse(tagged) > Date.parse(pinned ?? updatedAt)
  return isNewer
    ? `WARNING: the service keeps its old image: to run the newer one, add --image ${printable(tag)}\n`
    : ''
}
