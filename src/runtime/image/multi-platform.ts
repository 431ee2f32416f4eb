// A name may stand for an image with several platforms. The one for this host is unpacked, the others are only stored
// as blobs.
import { notFound } from '../../common/index.js'
import type { Change } from '../content/database.js'
import type { Descriptor, Digest, Image, ImageConfig, ImagePlatform } from '../contract.js'
import { isIndex, type Manifest, type ManifestIndex, parseManifest } from '../registry/media-types.js'
import { choosePlatform, otherPlatform, runsOn } from '../registry/platform-match.js'
import { familiarName, familiarString, parseReference } from '../registry/reference.js'
import { unpackBlob } from '../snapshot/unpack-blob.js'
import { parseConfig } from './config.js'
import { type InstallOptions, installImage } from './install.js'
import type { ImageStore } from './store.js'

/** The image that a name stands for on one platform. */
export interface PlatformImage {
  /** The same as `ReferenceRecord.name`. */
  readonly name: string
  readonly top: Descriptor
  readonly manifest: Manifest
  readonly config: ImageConfig
  readonly rawConfig: Uint8Array
}

/**
 * Finds the image of a name for a platform. Null if the name stands for a single image, or has none for this platform.
 */
export async function findPlatformImage(
  store: ImageStore,
  text: string,
  platform: ImagePlatform,
): Promise<PlatformImage | null> {
  const { reference } = store.find(text) ?? {}
  if (!reference?.manifest || !reference.parts) return null
  let top = reference.manifest
  const read = async (): Promise<Manifest | ManifestIndex> =>
    parseManifest(await store.blobs.read(top.digest), top.mediaType)
  let manifest = await read()
  while (isIndex(manifest)) {
    const chosen = choosePlatform(manifest, platform)
    if (!chosen) return null
    top = chosen
    manifest = await read()
  }
  const rawConfig = await store.blobs.read(manifest.config.digest)
  return { name: reference.name, top, manifest, rawConfig, config: parseConfig(rawConfig) }
}

/** Whether a name stands for several platforms, and has an image for this one. */
export const hasPlatformImage = async (store: ImageStore, text: string, platform: ImagePlatform): Promise<boolean> =>
  (await findPlatformImage(store, text, platform)) !== null

/** @throws notFound `noSuchImage` if the image is for another platform, with the message that makes clients pull it */
function checkPlatform(text: string, config: ImagePlatform, platform: ImagePlatform): void {
  if (!runsOn(config, platform))
    throw notFound('noSuchImage', `No such image: ${text}: ${otherPlatform(text, config, platform)}`, {
      reference: text,
      platform,
    })
}

/** Describes the image for a platform. Its layers may only exist as blobs. */
export async function imageFor(store: ImageStore, text: string, platform: ImagePlatform): Promise<Image> {
  const { record } = store.mustFind(text)
  const own = await store.image(record.id)
  const platformImage = await findPlatformImage(store, text, platform)
  checkPlatform(text, platformImage?.config ?? own.config, platform)
  if (!platformImage || platformImage.manifest.config.digest === own.id) return own
  const { top, manifest, config, rawConfig } = platformImage
  const id = manifest.config.digest
  const ref = parseReference(platformImage.name)
  const repoTags = [familiarString(ref)]
  if (store.db.images.has(id)) return { ...(await store.image(id)), repoTags }
  const layerSizes = manifest.layers.map((l) => l.size)
  return {
    ...{ id, config, rawConfig, repoTags, layerSizes, manifest: top, parent: null, lastTaggedMs: own.lastTaggedMs },
    repoDigests: [`${familiarName(ref)}@${top.digest}`],
    sizeBytes: layerSizes.reduce((sum, size) => sum + size, 0),
    createdMs: Date.parse(config.created ?? '') || 0,
  }
}

/**
 * Unpacks the image for a platform, so that containers can use it. If it only existed as blobs, it becomes an image of
 * its own, named by its digest, and `isNew` is true.
 */
export async function unpackFor(
  store: ImageStore,
  text: string,
  platform: ImagePlatform,
): Promise<{ readonly id: Digest; readonly isNew: boolean }> {
  return store.leased(async (lease) => {
    const { record, reference } = store.mustFind(text)
    await lease.pin(record.id, ...(reference?.parts ?? []))
    const platformImage = await findPlatformImage(store, text, platform)
    if (!platformImage) {
      checkPlatform(text, (await store.config(record.id)).config, platform)
      return { id: record.id, isNew: false }
    }
    const { top, manifest, config, name } = platformImage
    checkPlatform(text, config, platform)
    const id = manifest.config.digest
    return store.imports.run(id, async () => {
      if (store.db.images.has(id)) return { id, isNew: false }
      const changes = (): Change[] => [
        store.nameImage({ ...parseReference(name), tag: null, digest: top.digest }, id, top),
      ]
      const { layers: blobs } = manifest
      const unpack: InstallOptions['unpack'] = (i, batch) => unpackBlob(store, blobs[i]!, { batch })
      await installImage(store, lease, { id, config, manifest: top, blobs, unpack, areBlobsSynced: true, changes })
      return { id, isNew: true }
    })
  })
}
