import { compressionOf, type Descriptor, type Digest, MEDIA } from '../../../runtime/index.js'
import type { Annotations, Statement } from './contract.js'

const DOCKER_LAYER = 'application/vnd.docker.image.rootfs.diff.tar'
const IN_TOTO = 'application/vnd.in-toto+json'
/** The platform of attestation manifests, so that no runtime selects them. */
export const UNKNOWN_PLATFORM = { architecture: 'unknown', os: 'unknown' }

const SUFFIX = {
  oci: { gzip: '+gzip', zstd: '+zstd', uncompressed: '' },
  docker: { gzip: '.gzip', zstd: '.zstd', uncompressed: '' },
} as const

/** A layer with Docker's or OCI's media type, and without annotations. */
export function layerAs({ mediaType, digest, size }: Descriptor, hasOciTypes: boolean): Descriptor {
  const kind = hasOciTypes ? 'oci' : 'docker'
  const suffix = SUFFIX[kind][compressionOf({ mediaType })]
  return { mediaType: (hasOciTypes ? MEDIA.ociLayer : DOCKER_LAYER) + suffix, digest, size }
}

const annotated = (annotations: Annotations): object => (Object.keys(annotations).length > 0 ? { annotations } : {})

/** A document of an image, and its media type. */
export interface Document {
  readonly mediaType: string
  readonly content: object
}

/** The manifest of an image. */
export function manifestOf(o: {
  readonly config: Omit<Descriptor, 'mediaType'>
  readonly layers: readonly Descriptor[]
  readonly hasOciTypes: boolean
  readonly annotations: Annotations
}): Document {
  const mediaType = o.hasOciTypes ? MEDIA.ociManifest : MEDIA.dockerManifest
  const config = { mediaType: o.hasOciTypes ? MEDIA.ociConfig : MEDIA.dockerConfig, ...o.config }
  const layers = o.layers.map((l) => layerAs(l, o.hasOciTypes))
  return { mediaType, content: { schemaVersion: 2, mediaType, config, layers, ...annotated(o.annotations) } }
}

/** The index of an image for several platforms. */
export function indexOf(
  manifests: readonly Descriptor[],
  o: { readonly hasOciTypes: boolean; readonly annotations: Annotations },
): Document {
  const mediaType = o.hasOciTypes ? MEDIA.ociIndex : MEDIA.dockerList
  return { mediaType, content: { schemaVersion: 2, mediaType, manifests, ...annotated(o.annotations) } }
}

/**
 * The document with statements about an image, in BuildKit's form: each is a layer of a manifest that the index lists
 * beside the image's own.
 */
export function attestationOf(
  statements: readonly { readonly statement: Statement; readonly digest: Digest; readonly size: number }[],
  config: Omit<Descriptor, 'mediaType'>,
): Document {
  const layers = statements.map(({ statement, digest, size }) => ({
    mediaType: IN_TOTO,
    digest,
    size,
    annotations: { 'in-toto.io/predicate-type': statement.predicateType },
  }))
  const content = {
    schemaVersion: 2,
    mediaType: MEDIA.ociManifest,
    config: { mediaType: MEDIA.ociConfig, ...config },
    layers,
  }
  return { mediaType: MEDIA.ociManifest, content }
}

/** The configuration for such a manifest. */
export const attestationConfig = (digests: readonly Digest[]): object => ({
  ...UNKNOWN_PLATFORM,
  config: {},
  rootfs: { type: 'layers', diff_ids: digests },
})

/** The annotations in the index that connect an attestation with its image. */
export const attestationAnnotations = (image: Digest): Annotations => ({
  'vnd.docker.reference.digest': image,
  'vnd.docker.reference.type': 'attestation-manifest',
})
