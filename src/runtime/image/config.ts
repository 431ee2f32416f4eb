import { invalid } from '../../common/index.js'
import { isDigest } from '../content/blob-store.js'
import type { ImageConfig } from '../contract.js'

/**
 * Reads the configuration of an image, and checks the fields that are used here.
 *
 * @throws invalid `badConfig`
 */
export function parseConfig(raw: Uint8Array): ImageConfig {
  let doc: unknown
  try {
    doc = JSON.parse(Buffer.from(raw).toString('utf8'))
  } catch (cause) {
    throw invalid('badConfig', "the image's config is not valid JSON", {}, { cause })
  }
  const config = doc as ImageConfig
  if (typeof doc !== 'object' || doc === null || typeof config.rootfs !== 'object' || config.rootfs === null)
    throw invalid('badConfig', "the image's config has no rootfs; it may be an artifact that is not an image")
  const ids = config.rootfs.diff_ids ?? []
  if (!Array.isArray(ids) || !ids.every((d) => typeof d === 'string' && isDigest(d)))
    throw invalid('badConfig', "the image's config has diff_ids that are not sha256 digests")
  if (typeof config.os !== 'string' || typeof config.architecture !== 'string')
    throw invalid('badConfig', "the image's config names no os or architecture")
  // Some builders write null there for an image without layers.
  return config.rootfs.diff_ids ? config : { ...config, rootfs: { type: 'layers', diff_ids: [] } }
}

/** A value as JSON in UTF-8. */
export const encodeJson = (doc: unknown): Buffer => Buffer.from(JSON.stringify(doc))
