import { createReadStream } from 'node:fs'
import { stringifyJson } from '../common/exact-json.js'
import { tarHeader, tarPadding } from '../common/tar-header.js'
import type { Archive, Digest, Present } from './contract.js'

interface File {
  readonly name: string
  readonly bytes: number
  data(): AsyncIterable<Uint8Array> | Iterable<Uint8Array>
}

const hexOf = (digest: Digest): string => digest.slice('sha256:'.length)
const blobPath = (digest: Digest): string => `blobs/sha256/${hexOf(digest)}`

function document(name: string, data: Uint8Array | object): File {
  const bytes = data instanceof Uint8Array ? data : Buffer.from(stringifyJson(data))
  return { name, bytes: bytes.length, data: () => [bytes] }
}

function archiveOf(files: readonly File[]): Archive {
  async function* tar(): AsyncGenerator<Uint8Array> {
    for (const f of files) {
      yield tarHeader(f.name, f.bytes, false)
      yield* f.data()
      yield tarPadding(f.bytes)
    }
    yield Buffer.alloc(1024)
  }
  return { bytes: files.reduce((sum, f) => sum + 512 + f.bytes + tarPadding(f.bytes).length, 1024), tar: tar() }
}

/** An image's configuration, as its exact bytes. */
export interface ConfigFile {
  readonly id: Digest
  readonly config: Buffer
}

/** A layer that can be written as a tar. */
export interface LayerFile {
  readonly chainId: Digest
  bytes(): Promise<number>
  tar(): AsyncIterable<Uint8Array>
}

/**
 * An archive as `docker save` writes it. A parent image that Shoal has already is included without its layers, so that
 * a load knows from which image this one was made.
 */
export async function dockerArchive(o: {
  readonly image: ConfigFile
  readonly names: readonly string[]
  readonly parent: (ConfigFile & { readonly layers: number }) | null
  readonly layers: readonly LayerFile[]
  readonly present: Present
}): Promise<Archive> {
  const { image, layers, present } = o
  const parent = o.parent && present.images.has(o.parent.id) ? o.parent : null
  const path = (l: LayerFile): string => `${hexOf(l.chainId)}/layer.tar`
  const name = (c: ConfigFile): string => `${hexOf(c.id)}.json`
  const own = { Config: name(image), RepoTags: o.names, Layers: layers.map(path) }
  return archiveOf([
    document(
      'manifest.json',
      parent
        ? [
            { Config: name(parent), RepoTags: null, Layers: layers.slice(0, parent.layers).map(path) },
            { ...own, Parent: parent.id },
          ]
        : [own],
    ),
    ...[image, ...(parent ? [parent] : [])].map((c) => document(name(c), c.config)),
    ...(await Promise.all(
      layers
        .filter((l) => !present.layers.has(l.chainId))
        .map(async (l): Promise<File> => ({ name: path(l), bytes: await l.bytes(), data: () => l.tar() })),
    )),
  ])
}

/** A file of the archive, with its digest. */
export interface Blob {
  readonly mediaType: string
  readonly digest: Digest
  readonly size: number
}

/** An OCI image layout with the original blobs from a registry. It also has a manifest.json, which names the parent. */
export function layoutArchive(o: {
  readonly image: ConfigFile
  readonly manifest: Blob
  /** Full names: "docker.io/library/busybox:latest". */
  readonly names: readonly string[]
  readonly parent: ConfigFile | null
  /** The blobs, without those that Shoal has already. */
  readonly blobs: readonly Blob[]
  /** The directory that has the blobs by digest. */
  readonly from: string
}): Archive {
  const { mediaType, digest, size } = o.manifest
  const own = { mediaType, digest, size }
  const named = o.names.map((n) => ({ ...own, annotations: { 'io.containerd.image.name': n } }))
  const configs = [...(o.parent ? [o.parent] : []), o.image]
  return archiveOf([
    document('oci-layout', { imageLayoutVersion: '1.0.0' }),
    document('index.json', { schemaVersion: 2, manifests: named.length > 0 ? named : [own] }),
    document(
      'manifest.json',
      configs.map((c) => ({
        Config: blobPath(c.id),
        RepoTags: null,
        Layers: [],
        ...(o.parent && c === o.image ? { Parent: o.parent.id } : {}),
      })),
    ),
    ...configs.map((c) => document(blobPath(c.id), c.config)),
    ...[o.manifest, ...o.blobs].map((b): File => {
      const path = `${o.from}/${hexOf(b.digest)}`
      return { name: blobPath(b.digest), bytes: b.size, data: () => createReadStream(path, { highWaterMark: 1 << 20 }) }
    }),
  ])
}
