import { Readable } from 'node:stream'
import type { BuildClient, Outputs } from '../../build/index.js'
import { readSmallBlob } from '../../build/solver/cache-sources.js'
import { invalid, notFound, tarHeader, tarPadding } from '../../common/index.js'
import {
  choosePlatform,
  type Descriptor,
  type Digest,
  type ImagePlatform,
  isIndex,
  isManifestOrIndex,
  type Manifest,
  MEDIA,
  parseManifest,
} from '../../runtime/index.js'

/** "STORE:TAG@sha256:...". Clients resolve the tag themselves. */
const LAYOUT_REFERENCE = /^(.+?)(?::[\w][\w.-]*)?@(sha256:[0-9a-f]{64})$/

const file = (digest: Digest): string => `blobs/sha256/${digest.slice('sha256:'.length)}`

/**
 * Imports an image from a directory of the client (`--build-context NAME=oci-layout://DIR`) into the image store, for
 * builds only.
 *
 * @throws invalid `badLayout`, notFound `noPlatform`
 */
export async function importLayout(
  place: string,
  platform: ImagePlatform,
  { client, outputs }: { readonly client: BuildClient; readonly outputs: Pick<Outputs, 'load'> },
): ReturnType<Outputs['load']> {
  const [, name = '', digest = ''] = LAYOUT_REFERENCE.exec(place) ?? []
  if (name === '')
    throw invalid('badLayout', `invalid oci-layout reference "${place}": use oci-layout://DIR:TAG or DIR@DIGEST`)
  const store = client.contentStore(`oci:${name}`)
  const read = async (wanted: Digest): Promise<Buffer> =>
    Buffer.from(await readSmallBlob(store, { digest: wanted, size: 0 }))
  let top = { digest, data: await read(digest) }
  let document = parseManifest(top.data, '')
  // An index may contain indexes. Real ones have at most two levels.
  for (let depth = 0; isIndex(document); depth++) {
    const chosen: Descriptor | null = depth < 2 ? choosePlatform(document, platform) : null
    if (!chosen)
      throw notFound('noPlatform', `no image for ${platform.os}/${platform.architecture} is in the layout ${digest}`)
    top = { digest: chosen.digest, data: await read(chosen.digest) }
    document = parseManifest(top.data, chosen.mediaType)
  }
  return outputs.load(
    archive(top, document, (d) => store.read(d.digest)),
    platform,
  )
}

function archive(
  top: { readonly digest: Digest; readonly data: Buffer },
  { config, layers, mediaType = MEDIA.ociManifest }: Manifest,
  read: (blob: Descriptor) => AsyncIterable<Uint8Array>,
): Readable {
  const whole = async function* (path: string, data: Buffer): AsyncGenerator<Uint8Array> {
    yield tarHeader(path, data.length, false)
    yield data
    yield tarPadding(data.length)
  }
  const entry = { mediaType, digest: top.digest, size: top.data.length }
  const index = { schemaVersion: 2, mediaType: MEDIA.ociIndex, manifests: [entry] }
  const all = async function* (): AsyncGenerator<Uint8Array> {
    yield* whole('oci-layout', Buffer.from(JSON.stringify({ imageLayoutVersion: '1.0.0' })))
    yield* whole('index.json', Buffer.from(JSON.stringify(index)))
    yield* whole(file(top.digest), top.data)
    for (const blob of new Map([config, ...layers].map((d) => [d.digest, d])).values()) {
      if (isManifestOrIndex(blob)) continue
      yield tarHeader(file(blob.digest), blob.size, false)
      let bytes = 0
      for await (const chunk of read(blob)) {
        bytes += chunk.length
        yield chunk
      }
      if (bytes !== blob.size)
        throw invalid('badLayout', `${blob.digest} in the layout has ${bytes} bytes instead of ${blob.size}`)
      yield tarPadding(blob.size)
    }
    yield Buffer.alloc(1024)
  }
  return Readable.from(all(), { objectMode: false })
}
