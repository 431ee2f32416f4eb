// Asks a registry about a tag of a project, through the leader's own node (docs/internals/updates.md, "Tags").
import type { TrackedTag } from '#proto'
import { printable } from '../../../common/printable.js'
import { type DescribedImage, imageFor, type PlatformImage } from '../../../common/rules/platform-images.js'
import type { ApiModules } from '../../feature/index.js'
import { askNode } from '../projects/nodes.js'
import type { CheckResult } from '../projects/tags.js'

const CHECK_TIMEOUT_MS = 30_000
const ERROR_LENGTH_MAX = 300
/** How many digests between the running and the present one are described. Registries count each as a pull. */
const DESCRIBED_MAX = 10

export type TagCheckModules = Pick<ApiModules, 'clock' | 'selfId' | 'connectToNode' | 'lookUpImage'>

interface TagCheck {
  readonly stack: string
  readonly known: TrackedTag
  /** The digests of the tag's services. */
  readonly running: readonly string[]
  readonly architectures: readonly string[]
  readonly signal: AbortSignal
}

/** Returns the tag's present digest, and the images of the digests that are not described for all architectures yet. */
export async function checkTag(modules: TagCheckModules, check: TagCheck): Promise<CheckResult> {
  const { known, running, architectures, signal } = check
  // A registry's image of the same name may be somebody else's.
  const found = await modules.lookUpImage(known.image)
  if (found.digest !== '' && !found.isPublished) return { digest: '' }
  const described = new Map<string, PlatformImage[]>()
  try {
    const { Digest } = await askRegistry<{ Digest: string }>(modules, check, { reference: known.image })
    const first = known.digests.findIndex(({ digest }) => running.includes(digest))
    const later = known.digests.slice(first + 1).map(({ digest }) => digest)
    for (const digest of new Set([...running, Digest, ...later.slice(-DESCRIBED_MAX)])) {
      const images = [...(known.digests.find((seen) => seen.digest === digest)?.images ?? [])]
      for (const architecture of architectures.filter((name) => !imageFor(images, name))) {
        const query = { reference: `${known.image}@${digest}`, architecture }
        const { Image } = await askRegistry<{ Image: PlatformImage | null }>(modules, check, query)
        if (!Image && digest === Digest) throw new Error(`the registry lacks the image ${digest}, which has the tag`)
        // The registry has deleted an earlier image.
        images.push({ architecture, id: Image?.id ?? '', createdMs: Image?.createdMs ?? 0 })
        described.set(digest, images)
      }
    }
    return { digest: Digest, described }
  } catch (caught) {
    signal.throwIfAborted()
    return { error: printable((caught as Error).message, ERROR_LENGTH_MAX), described }
  }
}

/** Returns the paths that an image declares with VOLUME, on any of the architectures. @throws if the registry does not answer */
export async function fetchImageVolumes(
  modules: TagCheckModules,
  check: Pick<TagCheck, 'stack' | 'architectures' | 'signal'>,
  reference: string,
): Promise<string[]> {
  const paths: string[] = []
  for (const architecture of check.architectures) {
    const { Image } = await askRegistry<{ Image: DescribedImage | null }>(modules, check, { reference, architecture })
    paths.push(...(Image?.volumes ?? []))
  }
  return paths
}

function askRegistry<T>(
  modules: TagCheckModules,
  { stack, signal }: Pick<TagCheck, 'stack' | 'signal'>,
  query: Record<string, string>,
): Promise<T> {
  const path = `/shoal/node/tag-digest/${encodeURIComponent(stack)}?${new URLSearchParams(query)}`
  return askNode<T>(modules, { nodeId: modules.selfId(), path, timeoutMs: CHECK_TIMEOUT_MS, signal })
}
