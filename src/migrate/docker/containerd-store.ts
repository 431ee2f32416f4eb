import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { chainIds } from '../../common/digest.js'
import { type Blob, layoutArchive } from '../archive.js'
import type { Bucket } from '../bolt.js'
import type { Digest, ImageSource, Skipped } from '../contract.js'
import { parseJsonObject, readBolt, readIfExists } from '../files.js'
import { repositoryOf } from '../names.js'
import type { ContainerLayers } from './containers.js'

/** The namespace that dockerd uses in containerd, unless its settings name another. */
const NAMESPACE = 'moby'
const DRIVER = 'overlayfs'
const PARENT_LABEL = 'org.mobyproject.image.parent'
const DANGLING_PREFIX = 'moby-dangling@'
const MACHINES: Readonly<Record<string, string>> = { x64: 'amd64', arm64: 'arm64', arm: 'arm', ppc64: 'ppc64le' }

const hexOf = (digest: Digest): string => digest.slice('sha256:'.length)

interface Descriptor extends Blob {
  readonly platform?: { readonly os?: string; readonly architecture?: string }
}

interface Manifest {
  readonly config?: Blob
  readonly layers?: readonly Blob[]
  readonly manifests?: readonly Descriptor[]
}

/** One image as docker has it, with everything that its names refer to. */
interface NamedImage {
  readonly target: Digest
  readonly names: string[]
  readonly parent: Digest | null
}

/**
 * Reads containerd's stores, which dockerd can use in place of its own: names in meta.db, blobs as they came from the
 * registry, and the snapshots of its overlay. Docker calls an image by the digest of its manifest or index there, Shoal
 * by that of its configuration.
 */
export async function readContainerdStore(
  roots: readonly string[],
): Promise<(ContainerLayers & { readonly left: readonly Skipped[] }) | null> {
  for (const root of roots) {
    const own = (await readBolt(join(root, 'io.containerd.metadata.v1.bolt/meta.db')))?.bucket('v1', NAMESPACE)
    const images = own?.bucket('images')
    if (own && images) return new ContainerdStore(root, own).read(images)
  }
  return null
}

class ContainerdStore {
  readonly #blobs: string
  readonly #images = new Map<Digest, ImageSource>()
  /** Digest that a name refers to → digest of the configuration. */
  readonly #ids = new Map<Digest, Digest>()
  readonly #skipped: Skipped[] = []

  constructor(
    private readonly root: string,
    private readonly own: Bucket,
  ) {
    this.#blobs = join(root, 'io.containerd.content.v1.content/blobs/sha256')
  }

  async read(images: Bucket): Promise<ContainerLayers & { readonly left: readonly Skipped[] }> {
    const named = [...namedImages(images).values()]
    const configs = new Map<Digest, { manifest: Descriptor; config: Blob; layers: readonly Blob[] }>()
    for (const { target, names } of named)
      try {
        const found = await this.#manifestOf(target)
        configs.set(target, found)
        this.#ids.set(target, found.config.digest)
      } catch (e) {
        this.#skipped.push({
          kind: 'images',
          name: names[0] ?? hexOf(target).slice(0, 12),
          reason: (e as Error).message,
        })
      }
    for (const n of named) {
      const found = configs.get(n.target)
      if (found) await this.#add(n, found)
    }
    const snapshots = await readBolt(join(this.root, 'io.containerd.snapshotter.v1.overlayfs/metadata.db'))
    return {
      images: [...this.#images.values()],
      left: this.#skipped,
      driver: DRIVER,
      imageOf: (id) => this.#ids.get(id) ?? (this.#images.has(id) ? id : null),
      upperOf: async (containerId) => {
        const key = this.own.bucket('snapshots', DRIVER, containerId)?.value('name')?.toString()
        const id = key && snapshots?.bucket('v1', 'snapshots', key)?.value('id')
        const path =
          id && join(this.root, 'io.containerd.snapshotter.v1.overlayfs/snapshots', String(uvarint(id)), 'fs')
        return path && (await stat(path).catch(() => null)) ? path : null
      },
    }
  }

  async #add(
    n: NamedImage,
    { manifest, config, layers }: { manifest: Descriptor; config: Blob; layers: readonly Blob[] },
  ): Promise<void> {
    const id = config.digest
    const data = await this.#blob(id)
    const { rootfs } = parseJsonObject(data, id) as { rootfs?: { diff_ids?: readonly Digest[] } }
    const chain = chainIds(rootfs?.diff_ids ?? [])
    const parentId = (n.parent && this.#ids.get(n.parent)) || null
    const parent = parentId && parentId !== id ? { id: parentId, config: await this.#blob(parentId) } : null
    const before = this.#images.get(id)
    const own = namesOf(n)
    const tags = [...new Set([...(before?.tags ?? []), ...own.tags])]
    const digests = [...new Set([...(before?.digests ?? []), ...own.digests])]
    this.#images.set(id, {
      id,
      tags,
      digests,
      parent: parent?.id ?? null,
      layers: chain.map((chainId, i) => ({
        chainId,
        sizeBytes: layers[i]?.size ?? 0,
        blob: layers[i]?.digest ?? null,
      })),
      known: [],
      archive: async (present) =>
        layoutArchive({
          image: { id, config: data },
          manifest,
          names: [...tags, ...digests],
          parent: parent && present.images.has(parent.id) ? parent : null,
          blobs: layers.filter((l, i) => !(present.blobs.has(l.digest) && present.layers.has(chain[i]!))),
          from: this.#blobs,
        }),
    })
  }

  async #blob(digest: Digest): Promise<Buffer> {
    const data = await readIfExists(join(this.#blobs, hexOf(digest)))
    if (!data) throw new Error(`its blob ${digest} is missing: pull the image again`)
    return data
  }

  /**
   * The manifest of an image. For an index it is the one for this machine, or else the first that is complete, since
   * docker stores only what was pulled.
   */
  async #manifestOf(target: Digest): Promise<{ manifest: Descriptor; config: Blob; layers: readonly Blob[] }> {
    const data = await this.#blob(target)
    const top = parseJsonObject(data, target) as unknown as Manifest & { mediaType?: string }
    if (top.config && top.layers) {
      for (const l of [top.config, ...top.layers]) await this.#checkBlob(l)
      const mediaType = top.mediaType ?? 'application/vnd.oci.image.manifest.v1+json'
      return { manifest: { mediaType, digest: target, size: data.length }, config: top.config, layers: top.layers }
    }
    const own = (d: Descriptor): number => (d.platform?.architecture === MACHINES[process.arch] ? 0 : 1)
    let reason = new Error(`${target} is not a manifest`)
    // Attestations are listed beside images with the platform "unknown".
    for (const d of [...(top.manifests ?? [])].sort((a, b) => own(a) - own(b)))
      if (d.platform?.os !== 'unknown')
        try {
          return await this.#manifestOf(d.digest)
        } catch (e) {
          reason = e as Error
        }
    throw reason
  }

  async #checkBlob(b: Blob): Promise<void> {
    const found = await stat(join(this.#blobs, hexOf(b.digest))).catch(() => null)
    if (found?.size !== b.size) throw new Error(`its blob ${b.digest} is missing or truncated: pull the image again`)
  }
}

function namedImages(images: Bucket): Map<Digest, NamedImage> {
  const all = new Map<Digest, NamedImage>()
  for (const [name, record] of images.buckets()) {
    const target = record.bucket('target')?.value('digest')?.toString()
    if (!target) continue
    const parent = record.bucket('labels')?.value(PARENT_LABEL)?.toString() ?? null
    const known = all.getOrInsertComputed(target, () => ({ target, names: [], parent }))
    if (!name.startsWith(DANGLING_PREFIX)) known.names.push(name)
  }
  return all
}

/** "docker.io/library/busybox:latest" → "busybox:latest" */
const familiar = (name: string): string => name.replace(/^docker\.io\/(library\/)?/, '')

/** The image that a task has pulled is named REPOSITORY:TAG@DIGEST, and does not own the tag. */
export const namesOf = ({ names, target }: Omit<NamedImage, 'parent'>): Pick<ImageSource, 'tags' | 'digests'> => ({
  tags: names.filter((name) => !name.includes('@')).map(familiar),
  digests: names.map((name) => `${familiar(repositoryOf(name))}@${target}`),
})

/** Reads a number in Go's encoding: seven bits in each byte, the lowest first. */
function uvarint(data: Buffer): bigint {
  let value = 0n
  for (const [i, byte] of data.entries()) value |= BigInt(byte & 0x7f) << BigInt(7 * i)
  return value
}
