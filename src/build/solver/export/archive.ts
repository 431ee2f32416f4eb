import { tarHeader, tarPadding } from '../../../common/index.js'
import {
  type Descriptor,
  familiarString,
  type ImageStore,
  type Manifest,
  MEDIA,
  parseReference,
  withDefaultTag,
} from '../../../runtime/index.js'
import type { WrittenImage } from './contract.js'

const blobPath = ({ digest }: Descriptor): string => `blobs/sha256/${digest.slice('sha256:'.length)}`

/** The annotations by which containerd and docker find the names in the index of a layout. */
const nameAnnotations = (name: string): object => ({
  annotations: { 'io.containerd.image.name': name, 'org.opencontainers.image.ref.name': /:([^:/]+)$/.exec(name)?.[1] },
})

/**
 * Packs an OCI image layout (image-spec image-layout.md) as a tar. `isDocker` adds docker's `manifest.json`. The same
 * image gives the same bytes.
 */
export async function* archiveOf(
  store: Pick<ImageStore, 'blobs'>,
  { top, parts }: Pick<WrittenImage, 'top' | 'parts'>,
  o: { readonly names: readonly string[]; readonly isDocker: boolean },
): AsyncGenerator<Uint8Array> {
  const entries = o.names.length > 0 ? o.names.map((name) => ({ ...top, ...nameAnnotations(name) })) : [top]
  const documents: Record<string, unknown> = {
    'index.json': { schemaVersion: 2, mediaType: MEDIA.ociIndex, manifests: entries },
    'oci-layout': { imageLayoutVersion: '1.0.0' },
  }
  if (o.isDocker) {
    const { config, layers } = JSON.parse(Buffer.from(await store.blobs.read(top.digest)).toString('utf8')) as Manifest
    const tags = o.names.map((name) => familiarString(withDefaultTag(parseReference(name))))
    documents['manifest.json'] = [{ Config: blobPath(config), RepoTags: tags, Layers: layers.map(blobPath) }]
  }
  yield tarHeader('blobs/', 0, true)
  yield tarHeader('blobs/sha256/', 0, true)
  for (const part of parts) {
    yield tarHeader(blobPath(part), part.size, false)
    yield* store.blobs.stream(part.digest)
    yield tarPadding(part.size)
  }
  for (const [name, content] of Object.entries(documents)) {
    const data = Buffer.from(JSON.stringify(content))
    yield tarHeader(name, data.length, false)
    yield data
    yield tarPadding(data.length)
  }
  yield Buffer.alloc(1024)
}
