import type { Digest } from '../contract.js'
import { parseReference } from '../registry/reference.js'
import type { ImageStore } from './store.js'

/**
 * Takes an image that a build has pulled out of all lists, until somebody pulls, loads or tags it. It belongs to the
 * build cache. Returns false if somebody has done so already.
 */
export const unlistImage = (store: ImageStore, id: Digest): Promise<boolean> =>
  store.exclusive(async () => {
    const record = store.db.images.get(id)
    const references = store.referencesOf(id)
    if (!record || references.some((r) => parseReference(r.name).tag !== null)) return false
    await store.db.commit([
      { put: 'image', record: { ...record, isUnlisted: true } },
      ...references.map((r) => ({ delete: 'reference' as const, key: r.name })),
    ])
    return true
  })

/** Whether an image only belongs to the build cache. */
export const isUnlisted = (store: ImageStore, id: Digest): boolean =>
  store.db.images.get(id)?.isUnlisted === true && store.referencesOf(id).length === 0

/** Removes those of the images that are still in no list. Layers that others need are kept. */
export const removeUnlisted = (store: ImageStore, ids: readonly Digest[]): Promise<void> =>
  store.exclusive(async () => {
    const parents = new Set([...store.db.images.values()].map((i) => i.parent))
    const doomed = ids.filter((id) => isUnlisted(store, id) && !parents.has(id))
    await store.db.commit(doomed.map((key) => ({ delete: 'image', key })))
    if (doomed.length > 0) await store.collect()
  })

/** The size of the layers that no other image has, in bytes. */
export function ownLayersBytes(store: ImageStore, id: Digest): number {
  const others = new Set([...store.db.images.values()].flatMap((i) => (i.id === id ? [] : i.layers)))
  const own = (store.db.images.get(id)?.layers ?? []).filter((l) => !others.has(l))
  return own.reduce((sum, l) => sum + (store.db.layers.get(l)?.sizeBytes ?? 0), 0)
}
