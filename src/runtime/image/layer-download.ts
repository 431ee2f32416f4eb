import { rm, stat, writeFile } from 'node:fs/promises'
import type { Socket } from 'node:net'
import { invalid, ShoalError } from '../../common/index.js'
import { SMALL_BLOB_BYTES, transferWeight } from '../content/small-blob.js'
import type { Descriptor, Digest } from '../contract.js'
import type { LayerBatch } from '../snapshot/layer-batch.js'
import type { UnpackedLayer } from '../snapshot/layer-store.js'
import type { AppliedLayer, LayerProcess } from '../snapshot/layer-tool.js'
import { unpackBlob } from '../snapshot/unpack-blob.js'
import { type DownloadOptions, downloadBlob } from './blob-download.js'
import type { ImageSource } from './source.js'
import type { ImageStore } from './store.js'

/** How a layer is fetched. */
export interface FetchOptions extends DownloadOptions {
  /** For small layers, which are unpacked together. Without it each layer gets a process of its own. */
  readonly small?: {
    readonly batch: LayerBatch
    /** Layers that an earlier attempt has fetched in part. */
    readonly parts: ReadonlySet<Digest>
  }
}

/** Waits for a layer whose bytes have arrived to be unpacked. */
type PendingUnpack = () => Promise<UnpackedLayer>

/** Sources that redirect or need another form of request. `blob` can handle that, `blobConnection` cannot. */
const noDirectConnection = new WeakSet<ImageSource>()

const fileSize = (path: string): Promise<number> =>
  stat(path).then(
    (s) => s.size,
    (e: NodeJS.ErrnoException) => {
      if (e.code === 'ENOENT') return 0
      throw e
    },
  )

/**
 * Fetches a layer, and hashes, stores and unpacks it in one pass. A partial download stays on disk and is resumed; if
 * it turns out to be corrupt, it is deleted and the download starts over once.
 *
 * The layer waits for a download slot, and releases it after the last byte.
 */
export async function fetchLayer(
  store: ImageStore,
  repository: ImageSource,
  d: Descriptor,
  o: FetchOptions,
): Promise<UnpackedLayer> {
  return store.transfers.run(d.digest, async () => {
    const arrived = await store.downloads.run(
      () => begin(store, repository, d, o),
      o.signal,
      transferWeight(d, store.downloads),
    )
    return arrived()
  })
}

async function begin(
  store: ImageStore,
  repository: ImageSource,
  d: Descriptor,
  o: FetchOptions,
): Promise<PendingUnpack> {
  if (await store.blobs.has(d.digest)) {
    const onBytes = (bytes: number): void => o.progress.advance('Extracting', bytes, d.size)
    const unpacked = await unpackBlob(store, d, { onBytes, batch: o.small?.batch })
    return async () => unpacked
  }
  if (o.small && d.size < SMALL_BLOB_BYTES && !o.small.parts.has(d.digest))
    return downloadSmall(store, repository, d, o, o.small.batch)
  const unpacked = await downloadLarge(store, repository, d, o)
  return async () => unpacked
}

async function downloadLarge(
  store: ImageStore,
  repository: ImageSource,
  d: Descriptor,
  o: FetchOptions,
): Promise<UnpackedLayer> {
  const resumeOffset = await fileSize(store.blobs.partialPath(d.digest))
  try {
    return await download(store, repository, d, o, resumeOffset <= d.size ? resumeOffset : 0)
  } catch (e) {
    const damaged = e instanceof ShoalError && (e.code === 'digestMismatch' || e.code === 'layerTool')
    if (!damaged) throw e
    await rm(store.blobs.partialPath(d.digest), { force: true })
    if (resumeOffset === 0 || o.signal?.aborted) throw e
    store.modules.logger.warn('partial download is corrupt; starting over', { digest: d.digest })
    return download(store, repository, d, o, 0)
  }
}

async function download(
  store: ImageStore,
  repository: ImageSource,
  d: Descriptor,
  o: FetchOptions,
  resumeOffset: number,
): Promise<UnpackedLayer> {
  const partial = store.blobs.partialPath(d.digest)
  if (resumeOffset === 0) await rm(partial, { force: true })
  const connection = await connect(repository, d, o, resumeOffset)
  const answer = connection && { connection, sizeBytes: d.size, idleMs: store.options.idleTimeoutMs }
  const { directory, process } = await store.layers
    .unpack({ blob: partial, resume: resumeOffset > 0, answer })
    // The process has its own copy of the descriptor.
    .finally(() => connection?.destroy())
  try {
    const sent = connection ? await receive(process, repository, d, o, resumeOffset) : resumeOffset
    await downloadBlob((chunk) => process.write(chunk), repository, d, o, sent)
    o.progress.setStatus('Verifying Checksum')
    const result = (await process.finish()) as unknown as AppliedLayer
    checkDigest(result, d)
    await store.blobs.adopt(partial, d.digest)
    o.progress.setStatus('Download complete')
    return { directory, result }
  } catch (e) {
    await process.kill()
    await store.layers.discard(directory)
    throw e
  }
}

/** Fetches all bytes of a small layer first. One process then unpacks many such layers. */
async function downloadSmall(
  store: ImageStore,
  repository: ImageSource,
  d: Descriptor,
  o: FetchOptions,
  batch: LayerBatch,
): Promise<PendingUnpack> {
  const blob = store.blobs.partialPath(d.digest)
  const chunks: Uint8Array[] = []
  o.progress.suppressInitial()
  try {
    await downloadBlob((chunk) => void chunks.push(chunk), repository, d, o, 0)
  } catch (e) {
    if (chunks.length > 0) await writeFile(blob, chunks, { mode: 0o600 })
    throw e
  }
  const keep = { digest: d.digest, path: store.blobs.path(d.digest) }
  const { directory, done } = await store.layers.unpackIn(batch, chunks, { blob, keep })
  return async () => {
    try {
      const result = await done
      o.progress.setStatus('Verifying Checksum')
      checkDigest(result, d)
      o.progress.setStatus('Download complete')
      return { directory, result }
    } catch (e) {
      await store.layers.discard(directory)
      await rm(blob, { force: true })
      throw e
    }
  }
}

function checkDigest({ compressedDigest: actual }: AppliedLayer, { digest: expected }: Descriptor): void {
  if (actual !== expected)
    throw invalid('digestMismatch', `filesystem layer verification failed for digest ${expected}`, { expected, actual })
}

/**
 * Opens a connection that the unpacking process reads itself. Null if the bytes must go through the daemon, or if they
 * are too few for a new connection, as others are open already.
 */
async function connect(
  repository: ImageSource,
  d: Descriptor,
  o: FetchOptions,
  resumeOffset: number,
): Promise<Socket | null> {
  if (!repository.blobConnection || d.size - resumeOffset < SMALL_BLOB_BYTES || noDirectConnection.has(repository))
    return null
  try {
    return await repository.blobConnection(d, resumeOffset, o.signal)
  } catch {
    o.signal?.throwIfAborted()
    // `blob` tries again and reports the cause.
    return null
  }
}

/** Waits until the connection brings no more bytes. Resolves with the number of bytes that exist by then. */
async function receive(
  process: LayerProcess,
  repository: ImageSource,
  d: Descriptor,
  o: FetchOptions,
  resumeOffset: number,
): Promise<number> {
  const stop = (): void => void process.kill()
  o.signal?.addEventListener('abort', stop)
  try {
    o.signal?.throwIfAborted()
    const there = await process.received((bytes) => o.progress.advance('Downloading', bytes, d.size))
    if (there === resumeOffset) noDirectConnection.add(repository)
    return there
  } catch (e) {
    o.signal?.throwIfAborted()
    throw e
  } finally {
    o.signal?.removeEventListener('abort', stop)
  }
}
