import { isKind, notFound } from '../../../common/index.js'
import { type Lease, leaseLayers, parseReference, unlistImage } from '../../../runtime/index.js'
import type { ImageStep } from '../../graph.js'
import type { StepRun } from '../deps.js'
import { digestOfJson, EMPTY, type Tree } from '../tree.js'

/** The files of an image, which is pulled if it is not on this host. The lease protects them. */
export async function openImage(o: StepRun, step: ImageStep, lease: Lease, onPull: () => void): Promise<Tree> {
  const { store, cache, results } = o.parts
  if (step.layers) {
    const wanted = step.layers.join()
    const result = [...results].find((r) => r.diffIds.join() === wanted)
    if (!result)
      throw notFound(
        'noResult',
        `the result ${step.reference} of another build is no longer available: build both in one call`,
      )
    return result.tree
  }
  const here = findImage(o, step)
  if (here === null) onPull()
  const layers = await leaseLayers(store, lease, here ?? (await pull(o, step))).catch(async (caught: unknown) => {
    // The image was removed after the plan had been made.
    if (!isKind(caught, 'notFound') || !step.manifest) throw caught
    return leaseLayers(store, lease, await pull(o, step))
  })
  if (here !== null) cache.root.find(`${IMAGE_KEY}${here}`)
  if (layers.length === 0) return EMPTY
  const chain = layers.map((l) => ('chainId' in l ? l.chainId : ''))
  return { id: digestOfJson(['image', chain.at(-1)]), layers, isSource: false }
}

function findImage({ parts: { store } }: StepRun, { reference, manifest }: ImageStep): string | null {
  if (!manifest) return store.mustFind(reference).record.id
  for (const image of store.db.images.values()) if (image.manifest.digest === manifest.digest) return image.id
  const named = [...store.db.references.values()].find((r) => r.manifest?.digest === manifest.digest)
  return named && store.db.images.has(named.image) ? named.image : null
}

/** The prefix for keys of images in the build cache. Images that were only pulled for builds have such a record. */
export const IMAGE_KEY = 'image:'

/** Pulls an image for a build. It is hidden from image lists, unless it was there before. */
export async function pull(
  { parts, client, signal }: Pick<StepRun, 'parts' | 'client' | 'signal'>,
  step: Pick<ImageStep, 'reference' | 'platform'>,
): Promise<string> {
  const { store, cache, engine } = parts
  const auth = await client.credentials(parseReference(step.reference).domain)
  const before = new Set(store.db.images.keys())
  const { id } = await engine.images.pull(step.reference, {
    platform: step.platform,
    signal,
    ...(auth ? { auth } : {}),
  })
  if (before.has(id) || !(await unlistImage(store, id))) return id
  const draft = await cache.layers.begin()
  const description = `pulled from ${step.reference}`
  await cache.root.commit(draft, { type: 'regular', description, key: `${IMAGE_KEY}${id}`, parents: [] })
  return id
}
