import type { ImageFormat } from '../../build/index.js'
import { invalid } from '../../common/index.js'
import type { Compression } from '../../runtime/index.js'

type Attributes = Readonly<Record<string, string>>

/** What clients ask of an image (`--output type=image,KEY=VALUE`, `oci`, `docker`). */
export interface ImageOptions {
  /** The names as the client gave them, in any form. */
  readonly names: readonly string[]
  readonly isPushed: boolean
  /** Whether the options ask for anything that images do not have by default. */
  readonly isSpecial: boolean
  readonly format: Omit<ImageFormat, 'hasInlineCache' | 'isIndex'>
  /** Whether files in the image's own layers get times no later than SOURCE_DATE_EPOCH. */
  readonly isClamped: boolean
  /** Replaces the build's SOURCE_DATE_EPOCH; null keeps that. */
  readonly epoch: number | null
}

const refuse = (key: string, value: string, why: string): Error =>
  invalid('badOutput', `invalid ${key}=${value}: ${why}`, { option: key, value })

/** Go's clients write "yes" in several ways. */
export const isTrue = (value: string | undefined): boolean => /^(?:1|t|true)$/i.test(value ?? '')

/** A switch as Go parses it. @throws invalid `badOutput` */
export function booleanAttribute(attributes: Attributes, key: string, otherwise: boolean): boolean {
  const value = attributes[key]
  if (value === undefined || value === '') return otherwise
  if (isTrue(value)) return true
  if (/^(?:0|f|false)$/i.test(value)) return false
  throw refuse(key, value, 'use true or false')
}

/** How the image's layers are compressed. @throws invalid `badOutput` */
export function compressionOptions(attributes: Attributes): {
  readonly compression: Compression
  readonly isForced: boolean
} {
  const compression = attributes.compression || 'gzip'
  if (compression !== 'gzip' && compression !== 'zstd' && compression !== 'uncompressed')
    throw refuse('compression', compression, 'use gzip, zstd or uncompressed')
  const level = attributes['compression-level'] ?? ''
  if (!/^\d{0,2}$/.test(level)) throw refuse('compression-level', level, 'use a number from 0 to 22')
  return { compression, isForced: booleanAttribute(attributes, 'force-compression', false) }
}

/** Annotations from keys such as "annotation.KEY", "annotation-index.KEY" and "annotation[linux/arm64].KEY". */
function annotationsOf(attributes: Attributes): ImageFormat['annotations'] {
  const index: Record<string, string> = {}
  const indexDescriptor: Record<string, string> = {}
  const manifest: Record<string, Record<string, string>> = {}
  const manifestDescriptor: Record<string, Record<string, string>> = {}
  for (const [name, value] of Object.entries(attributes)) {
    const parts = /^annotation(?:-([a-z-]+))?(?:\[([^\]]*)\])?\.(.+)$/s.exec(name)
    if (!parts) continue
    const [, kind = 'manifest', platform = '', key = ''] = parts
    if (kind === 'index') index[key] = value
    else if (kind === 'index-descriptor') indexDescriptor[key] = value
    else if (kind === 'manifest') manifest[platform] = { ...manifest[platform], [key]: value }
    else if (kind === 'manifest-descriptor')
      manifestDescriptor[platform] = { ...manifestDescriptor[platform], [key]: value }
    else throw refuse(name, value, 'use annotation, annotation-index, or one of them with -descriptor')
  }
  return { index, indexDescriptor, manifest, manifestDescriptor }
}

function epochOf(attributes: Attributes): number | null {
  const text = attributes['source-date-epoch'] ?? ''
  if (text === '') return null
  if (!/^-?\d{1,15}$/.test(text)) throw refuse('source-date-epoch', text, 'use seconds since 1970')
  return Number(text)
}

/**
 * Reads the attributes of an image exporter. Those that change nothing here (`load`, `unpack`, `store` and others) are
 * ignored, as BuildKit does.
 *
 * @throws invalid `badOutput`
 */
export function imageOptions(attributes: Attributes): ImageOptions {
  const packing = compressionOptions(attributes)
  const hasOciTypes = booleanAttribute(attributes, 'oci-mediatypes', true)
  if (packing.compression === 'zstd' && !hasOciTypes)
    throw refuse('oci-mediatypes', 'false', 'layers with compression=zstd require OCI media types')
  const annotations = annotationsOf(attributes)
  const isAnnotated = Object.values(annotations).some((a) => Object.keys(a).length > 0)
  if (isAnnotated && !hasOciTypes) throw refuse('oci-mediatypes', 'false', 'annotations require OCI media types')
  if (booleanAttribute(attributes, 'push-by-digest', false))
    throw refuse('push-by-digest', 'true', 'images are pushed by name only: remove this option')
  return {
    names: (attributes.name ?? '').split(',').filter((name) => name !== ''),
    isPushed: booleanAttribute(attributes, 'push', false),
    isSpecial:
      packing.compression !== 'gzip' ||
      packing.isForced ||
      isAnnotated ||
      booleanAttribute(attributes, 'oci-mediatypes', false),
    format: { ...packing, hasOciTypes, annotations },
    isClamped: booleanAttribute(attributes, 'rewrite-timestamp', false),
    epoch: epochOf(attributes),
  }
}
