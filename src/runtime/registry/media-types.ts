import { invalid } from '../../common/index.js'
import { isJsonObject } from '../../common/json-fields.js'
import { isDigest } from '../content/blob-store.js'
import type { Descriptor, ImagePlatform } from '../contract.js'

/** Media types of Docker's Image Manifest v2 schema 2 and of OCI (image-spec media-types.md). */
export const MEDIA = {
  dockerManifest: 'application/vnd.docker.distribution.manifest.v2+json',
  dockerList: 'application/vnd.docker.distribution.manifest.list.v2+json',
  dockerConfig: 'application/vnd.docker.container.image.v1+json',
  dockerLayer: 'application/vnd.docker.image.rootfs.diff.tar.gzip',
  ociManifest: 'application/vnd.oci.image.manifest.v1+json',
  ociIndex: 'application/vnd.oci.image.index.v1+json',
  ociConfig: 'application/vnd.oci.image.config.v1+json',
  ociLayer: 'application/vnd.oci.image.layer.v1.tar',
} as const

/** The Accept header for requests for manifests. */
export const MANIFEST_ACCEPT = [MEDIA.dockerManifest, MEDIA.dockerList, MEDIA.ociManifest, MEDIA.ociIndex].join(', ')

/** The manifest of an image for one platform. */
export interface Manifest {
  readonly schemaVersion: 2
  readonly mediaType?: string
  readonly config: Descriptor
  readonly layers: readonly Descriptor[]
}

/** A list of manifests, usually one for each platform. */
export interface ManifestIndex {
  readonly schemaVersion: 2
  readonly mediaType?: string
  readonly manifests: readonly Descriptor[]
}

const KNOWN_TYPES: ReadonlySet<string> = new Set([
  MEDIA.dockerManifest,
  MEDIA.dockerList,
  MEDIA.ociManifest,
  MEDIA.ociIndex,
])

/** Whether a media type is that of an index. */
export const isIndexType = (mediaType: string): boolean =>
  mediaType === MEDIA.dockerList || mediaType === MEDIA.ociIndex

function checkDescriptor(x: unknown, where: string): Descriptor {
  if (!isJsonObject(x) || typeof x.digest !== 'string' || !isDigest(x.digest))
    throw invalid('badManifest', `the manifest's ${where} has no sha256 digest`)
  if (typeof x.size !== 'number' || !Number.isSafeInteger(x.size) || x.size < 0)
    throw invalid('badManifest', `the manifest's ${where} has no size, a whole number of bytes`)
  if (typeof x.mediaType !== 'string') throw invalid('badManifest', `the manifest's ${where} has no media type`)
  return x as unknown as Descriptor
}

/**
 * Reads a manifest and checks the fields that are used here. Other fields are not changed, as callers keep the bytes.
 *
 * @throws invalid `badManifest` or `unsupportedManifest`
 */
export function parseManifest(data: Uint8Array, mediaType: string): Manifest | ManifestIndex {
  let doc: unknown
  try {
    doc = JSON.parse(Buffer.from(data).toString('utf8'))
  } catch (cause) {
    throw invalid('badManifest', 'the manifest is not valid JSON', { mediaType }, { cause })
  }
  if (!isJsonObject(doc)) throw invalid('badManifest', 'the manifest is not a JSON object', { mediaType })
  if (doc.schemaVersion === undefined)
    throw invalid('badManifest', 'the manifest has no schemaVersion; this engine takes version 2', { mediaType })
  if (doc.schemaVersion !== 2)
    throw invalid(
      'unsupportedManifest',
      `manifest schema version ${JSON.stringify(doc.schemaVersion)} is not supported; push the image again with a current engine`,
      { mediaType },
    )
  // Two engines could read such a document differently, and would get different contents for the same digest.
  if (doc.manifests !== undefined && (doc.config !== undefined || doc.layers !== undefined))
    throw invalid('badManifest', 'the manifest is both an image and an index of images', { mediaType })
  if (typeof doc.mediaType === 'string' && KNOWN_TYPES.has(doc.mediaType))
    if (isIndexType(doc.mediaType) !== Array.isArray(doc.manifests))
      throw invalid('badManifest', `the manifest does not match its media type ${doc.mediaType}`, { mediaType })
  if (Array.isArray(doc.manifests)) {
    doc.manifests.forEach((m, i) => {
      checkDescriptor(m, `entry ${i}`)
    })
    return doc as unknown as ManifestIndex
  }
  checkDescriptor(doc.config, 'config')
  if (!Array.isArray(doc.layers)) throw invalid('badManifest', 'the manifest has no list of layers', { mediaType })
  doc.layers.forEach((l, i) => {
    checkDescriptor(l, `layer ${i}`)
  })
  return doc as unknown as Manifest
}

/** The media types that dockerd accepts for an image's configuration. Old registries use various others. */
const CONFIG_TYPES = [
  MEDIA.dockerConfig,
  MEDIA.ociConfig,
  'application/octet-stream',
  'application/json',
  'text/html',
  '',
]

/** The config or layer that makes a manifest an artifact, such as a signature or an SBOM. Undefined for an image. */
export const artifactPart = ({ config, layers }: Manifest): Descriptor | undefined =>
  CONFIG_TYPES.includes(config.mediaType)
    ? layers.find((l) => /in-toto|cosign|simplesigning|sigstore|\+json$/.test(l.mediaType))
    : config

/**
 * Refuses charts, plugins, signatures and the like, which registries store too.
 *
 * @throws invalid `notAnImage`
 */
export function checkIsImage(manifest: Manifest, reference: string): void {
  const odd = artifactPart(manifest)
  if (!odd) return
  const kind = odd.mediaType.includes('plugin') ? 'plugin' : 'unknown'
  throw invalid(
    'notAnImage',
    `Encountered remote ${JSON.stringify(odd.mediaType)}(${kind}) when fetching: ${reference} is not a container image`,
    { reference, mediaType: odd.mediaType },
  )
}

/** Whether the document is an index. */
export const isIndex = (m: Manifest | ManifestIndex): m is ManifestIndex => 'manifests' in m

/**
 * The media type of a document. The one in the document takes precedence over the header (image-spec manifest.md). A
 * plain web server sends text/plain or application/json, in which case the type follows from the entries.
 */
export function mediaTypeOf(m: Manifest | ManifestIndex, header: string): string {
  const declared = m.mediaType || header.split(';')[0]!.trim().toLowerCase()
  if (KNOWN_TYPES.has(declared)) return declared
  const named = isIndex(m) ? m.manifests[0]?.mediaType : m.config.mediaType
  const isDocker = named?.startsWith('application/vnd.docker.') ?? false
  if (isIndex(m)) return isDocker ? MEDIA.dockerList : MEDIA.ociIndex
  return isDocker ? MEDIA.dockerManifest : MEDIA.ociManifest
}

const NODE_ARCHITECTURES: Readonly<Record<string, string>> = { x64: 'amd64', arm64: 'arm64', arm: 'arm', ia32: '386' }

/** The platform of this host, without a variant. */
export const hostPlatform = (): ImagePlatform => ({
  os: 'linux',
  architecture: NODE_ARCHITECTURES[process.arch] ?? process.arch,
})

/** A platform as a text, such as "linux/arm/v7". */
export const platformString = (p: ImagePlatform): string =>
  [p.os, p.architecture, p.variant].filter((x) => x !== undefined && x !== '').join('/')
