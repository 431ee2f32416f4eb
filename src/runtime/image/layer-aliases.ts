import type { Change } from '../content/database.js'
import type { Descriptor, Digest } from '../contract.js'
import type { ImageStore, Lease } from './store.js'

/** A layer that a registry has. */
export interface KnownLayer {
  readonly diffId: Digest
  /** The digest of the packed layer. */
  readonly digest: Digest
  /** Its repository, such as "docker.io/library/busybox". */
  readonly repository: string
}

/**
 * Records what another engine knew about its layers. They came here unpacked and get other digests when they are packed
 * again. With these records, a push does not send and a pull does not fetch what the other side has already.
 */
export async function addLayerAliases(store: ImageStore, known: readonly KnownLayer[]): Promise<void> {
  await store.exclusive(async () => {
    const digests = new Map<Digest, Set<Digest>>()
    for (const { diffId, digest } of known)
      digests.getOrInsertComputed(diffId, () => new Set(aliasesOf(store, diffId))).add(digest)
    const changes: Change[] = [...digests].map(([diffId, all]) => ({
      put: 'twin' as const,
      record: { diffId, digests: [...all] },
    }))
    await store.db.commit(changes)
    for (const { digest, repository } of known) await store.db.commit(store.sourceChanges(repository, [digest]))
  })
}

/** The digests under which registries have the same content. */
export const aliasesOf = (store: ImageStore, diffId: Digest | undefined): readonly Digest[] =>
  (diffId && store.db.aliases.get(diffId)?.digests) || []

/** A packed blob on this host with the same content; null if there is none. The lease protects it. */
export async function findAliasBlob(
  store: ImageStore,
  lease: Lease,
  diffId: Digest,
): Promise<Pick<Descriptor, 'digest' | 'size'> | null> {
  const known = aliasesOf(store, diffId)
  await lease.pin(...known)
  for (const digest of known) {
    const size = await store.blobs.size(digest)
    if (size !== null) return { digest, size }
  }
  return null
}

/**
 * Replaces layers of a registry's manifest by this host's own blobs, if they have the same content. The lease protects
 * them.
 */
export async function preferLocalBlobs(
  store: ImageStore,
  lease: Lease,
  layers: readonly Descriptor[],
  chain: readonly Digest[],
): Promise<readonly Descriptor[]> {
  return Promise.all(
    layers.map(async (l, i) => {
      const here = store.db.layers.get(chain[i]!)
      if (!aliasesOf(store, here?.diffId).includes(l.digest) || (await store.blobs.has(l.digest))) return l
      return (await store.packedLayer(lease, chain[i]!)) ?? l
    }),
  )
}
