import { invalid } from '../../common/index.js'
import type { Change, LayerRecord } from '../content/database.js'
import type { Descriptor, Digest, ImageConfig } from '../contract.js'
import { LayerBatch } from '../snapshot/layer-batch.js'
import { chainIds, type UnpackedLayer } from '../snapshot/layer-store.js'
import type { ImageStore, Lease } from './store.js'

/** An image to install. */
export interface InstallOptions {
  readonly id: Digest
  readonly config: ImageConfig
  readonly manifest: Descriptor
  readonly blobs: readonly Descriptor[]
  /**
   * Unpacks and verifies a layer. It is only called for layers that are not on this host. `batch` can take small ones.
   */
  readonly unpack: (index: number, batch: LayerBatch) => Promise<UnpackedLayer>
  /** Whether new blobs were stored. They must reach the disk even if no layer is new. */
  readonly hasNewBlobs?: boolean
  /** Whether all blobs are on the disk already. Then nothing is flushed unless a layer is new. */
  readonly areBlobsSynced?: boolean
  /**
   * The digests of manifests that were fetched together with the blobs of all layers, as from a registry. Then only
   * manifests and blobs are flushed before the image exists, and its unpacked layers later (UnflushedLayers). Without
   * this, the whole file system is flushed, including what other programs have written.
   */
  readonly documents?: readonly Digest[]
  /** A batch that the caller ends. By default, `installImage` uses one of its own. */
  readonly batch?: LayerBatch
  readonly onPlaced?: (index: number) => void
  readonly parent?: Digest | null
  /** Whether the names are set locally, which sets `lastTaggedMs`, and not by a registry or archive. */
  readonly isTagged?: boolean
  readonly isMadeHere?: boolean
  /** Makes records that are committed together with the image, such as its names. */
  readonly changes: (nowMs: number) => readonly Change[]
}

/**
 * Installs an image. Missing layers are put into their places, the lowest first, and flushed with the blobs. Then all
 * records are committed at once. `lease` must not be released before this resolves.
 *
 * @throws invalid `badConfig`, or `digestMismatch` if a layer is not the one of the configuration
 */
export async function installImage(store: ImageStore, lease: Lease, o: InstallOptions): Promise<void> {
  const diffIds = o.config.rootfs.diff_ids
  if (diffIds.length !== o.blobs.length)
    throw invalid(
      'badConfig',
      `the image's config lists ${diffIds.length} layers and its manifest ${o.blobs.length}; they must be the same`,
    )
  const chain = chainIds(diffIds)
  await lease.pin(o.id, o.manifest.digest, ...chain, ...o.blobs.map((b) => b.digest))
  const batch = o.batch ?? new LayerBatch(store.tool)
  try {
    const records = await placeLayers(store, o, chain, batch)
    // Layers and blobs must be on the disk before a record names them. If all of them were there before, nothing is
    // flushed.
    const before = store.db.images.get(o.id)
    const needsFlush = records.length > 0 || o.hasNewBlobs || (!before && !o.areBlobsSynced)
    const isLater = o.documents !== undefined
    if (needsFlush && o.documents) {
      const digests = [o.id, o.manifest.digest, ...o.documents, ...o.blobs.map((b) => b.digest)]
      await batch.run('flush', ['--', ...store.blobs.flushed(digests)])
    } else if (needsFlush) await store.layers.sync()
    await store.exclusive(async () => {
      const now = store.modules.clock.now()
      await store.db.commit([
        ...records.map((r): Change => ({ put: 'layer', record: isLater ? store.unflushed.marked(r) : r })),
        {
          put: 'image',
          record: {
            id: o.id,
            manifest: o.manifest,
            layers: chain,
            blobs: o.blobs,
            parent: o.parent ?? before?.parent ?? null,
            lastTaggedMs: o.isTagged ? now : (before?.lastTaggedMs ?? 0),
            arrivedMs: now,
            isMadeHere: o.isMadeHere ?? before?.isMadeHere ?? false,
          },
        },
        ...o.changes(now),
      ])
    })
  } finally {
    if (!o.batch) await batch.end()
  }
}

/** Unpacks missing layers and puts them into their places. Resolves with the records to commit. */
async function placeLayers(
  store: ImageStore,
  o: InstallOptions,
  chain: readonly Digest[],
  batch: LayerBatch,
): Promise<LayerRecord[]> {
  const diffIds = o.config.rootfs.diff_ids
  const records: LayerRecord[] = []
  const fresh: (UnpackedLayer & { readonly index: number })[] = []
  try {
    for (const [i, chainId] of chain.entries()) {
      if (store.db.layers.has(chainId)) continue
      const { directory, result } = await o.unpack(i, batch)
      fresh.push({ directory, result, index: i })
      if (result.diffId !== diffIds[i])
        throw invalid(
          'digestMismatch',
          `layer verification failed for digest ${diffIds[i]}: ${o.blobs[i]!.digest} unpacks to ${result.diffId}`,
          { expected: diffIds[i], actual: result.diffId },
        )
      records.push({ chainId, diffId: diffIds[i]!, parent: chain[i - 1] ?? null, sizeBytes: result.sizeBytes })
    }
    await store.layers.place(fresh, chain, batch)
  } catch (e) {
    // Layers that are in their places already have left these directories, and stay.
    await Promise.all(fresh.map((f) => store.layers.discard(f.directory)))
    throw e
  }
  for (const { index } of fresh) o.onPlaced?.(index)
  return records
}
