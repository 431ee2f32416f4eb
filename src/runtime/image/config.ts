import { invalid, parseJson, stringifyJson } from '../../common/index.js'
import { isDigest } from '../content/blob-store.js'
import type { ImageConfig } from '../contract.js'
import { hostPlatform } from '../registry/media-types.js'

/**
 * Reads the configuration of an image, and checks the fields that are used here.
 *
 * @throws invalid `badConfig`
 */
export function parseConfig(raw: Uint8Array): ImageConfig {
  let doc: unknown
  try {
    doc = parseJson(Buffer.from(raw).toString('utf8'))
  } catch (cause) {
    throw invalid('badConfig', "the image's config is not valid JSON", {}, { cause })
  }
  const config = withDefaultPlatform((doc ?? {}) as ImageConfig)
  if (typeof config.rootfs !== 'object' || config.rootfs === null)
    throw invalid('badConfig', "the image's config has no rootfs; it may be an artifact that is not an image")
  const ids = config.rootfs.diff_ids ?? []
  if (!Array.isArray(ids) || !ids.every((d) => typeof d === 'string' && isDigest(d)))
    throw invalid('badConfig', "the image's config has diff_ids that are not sha256 digests")
  if (typeof config.os !== 'string' || typeof config.architecture !== 'string')
    throw invalid('badConfig', "the image's config has an os or architecture that is not a string")
  // Some builders write null there for an image without layers.
  return config.rootfs.diff_ids ? config : { ...config, rootfs: { type: 'layers', diff_ids: [] } }
}

/** As with dockerd, an image that names no os or architecture has those of this host. */
export function withDefaultPlatform(config: ImageConfig): ImageConfig {
  if (config.os && config.architecture) return config
  const host = hostPlatform()
  return { ...config, os: config.os || host.os, architecture: config.architecture || host.architecture }
}

/** Whether a valid configuration names its architecture itself. */
export const namesArchitecture = (raw: Uint8Array): boolean =>
  Boolean((parseJson(Buffer.from(raw).toString('utf8')) as ImageConfig).architecture)

/** A value as JSON in UTF-8. */
export const encodeJson = (doc: unknown): Buffer => Buffer.from(stringifyJson(doc))
