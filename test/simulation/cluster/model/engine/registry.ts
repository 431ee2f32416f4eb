import { digestOf, notFound, rfc3339, unavailable } from '../../../../../src/common/index.js'
import { createManifest } from '../../../../../src/runtime/image/create.js'
import {
  type Digest,
  familiarName,
  familiarString,
  fetched,
  type ImageConfig,
  type ImageSource,
  MEDIA,
  parseReference,
  type Reference,
  repositoryOf,
  withDefaultTag,
} from '../../../../../src/runtime/index.js'
import type { Simulation } from '../../simulation.js'
import type { Behaviour } from '../container.js'
import type { Host } from '../host.js'
import type { Process } from '../process.js'
import { tarOfFiles } from './layers.js'

/** The file of an image that has the `Behaviour` of its containers, as JSON. */
export const BEHAVIOUR_FILE = '/behaviour.json'

/** The platform of all hosts and images. */
export const PLATFORM = { architecture: 'amd64', os: 'linux' }

export interface PublishedImage {
  /** The image's files, by absolute path. */
  readonly files?: Readonly<Record<string, string>>
  /** The paths of its VOLUME instructions. */
  readonly volumes?: readonly string[]
  readonly behaviour?: Behaviour
  readonly config?: ImageConfig['config']
}

/** A model of all registries. They need no login. */
export class Registry {
  readonly #blobs = new Map<Digest, Buffer>()
  /** The digests of each repository's manifests, by their tags and by themselves. */
  readonly #repositories = new Map<string, Map<string, Digest>>()
  /** The repositories of the images that hosts have built, imported or tagged. */
  readonly #local = new Set<string>()
  /** The layers of the images whose pull is to fail. */
  readonly #missingLayers = new Set<Digest>()

  /** An error with which each request fails while it is set. */
  failure: Error | null = null

  constructor(private readonly sim: Simulation) {}

  /** Whether any image has contents. */
  get isUsed(): boolean {
    return this.#repositories.size + this.#local.size > 0
  }

  /** Pushes a new image, and returns its digest. An image that had the tag keeps its digest. */
  publish(name: string, { files = {}, volumes = [], behaviour, config }: PublishedImage = {}): Digest {
    const store = (mediaType: string, data: Buffer) => {
      this.#blobs.set(digestOf(data), data)
      return { mediaType, digest: digestOf(data), size: data.length }
    }
    const all = { ...files, ...(behaviour && { [BEHAVIOUR_FILE]: JSON.stringify(behaviour) }) }
    const layer = store(MEDIA.dockerLayer, tarOfFiles(all, volumes))
    if (behaviour?.failure === 'pull') this.#missingLayers.add(layer.digest)
    const image: ImageConfig = {
      ...{ ...PLATFORM, created: rfc3339(this.sim.clock.now()) },
      config: { Cmd: ['serve'], Volumes: Object.fromEntries(volumes.map((path) => [path, {}])), ...config },
      rootfs: { type: 'layers', diff_ids: [layer.digest] },
    }
    const manifest = createManifest(store(MEDIA.dockerConfig, Buffer.from(JSON.stringify(image))), [layer])
    const { digest } = store(MEDIA.dockerManifest, manifest.data)
    const reference = withDefaultTag(parseReference(name))
    const manifests = this.#repositories.get(repositoryOf(reference)) ?? new Map()
    this.#repositories.set(repositoryOf(reference), manifests.set(reference.tag, digest).set(digest, digest))
    return digest
  }

  /** Pushes an index of images that the repository has, by their architectures. Returns its digest. */
  publishIndex(name: string, images: Readonly<Record<string, Digest>>): Digest {
    const manifests = Object.entries(images).map(([architecture, digest]) => ({
      ...{ mediaType: MEDIA.dockerManifest, digest, size: this.#blobs.get(digest)!.length },
      platform: { ...PLATFORM, architecture },
    }))
    const mediaType = 'application/vnd.docker.distribution.manifest.list.v2+json'
    const data = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType, manifests }))
    const digest = digestOf(data)
    this.#blobs.set(digest, data)
    this.#repositories.get(repositoryOf(parseReference(name)))!.set(digest, digest)
    this.tag(name, digest)
    return digest
  }

  /** Gives a tag to an image that its repository has. */
  tag(name: string, digest: Digest): void {
    const reference = withDefaultTag(parseReference(name))
    this.#repositories.get(repositoryOf(reference))!.set(reference.tag!, digest)
  }

  /** Records that a host has given an image a name. */
  addLocalName(name: string): void {
    this.#local.add(repositoryOf(parseReference(name)))
  }

  /**
   * Whether the name's repository has images with contents, in a registry or on a host. Any other name is an image without
   * files, which every node can pull, and whose behaviour is in `Simulation.images`.
   */
  hasContents(name: string): boolean {
    if (!this.isUsed) return false
    if (name.startsWith('sha256:')) return true
    const repository = repositoryOf(parseReference(name))
    return this.#repositories.has(repository) || this.#local.has(repository)
  }

  /** The repository of a name, as a daemon reaches it. */
  open(host: Host, process: Process, reference: Reference): ImageSource {
    const request = async (signal?: AbortSignal): Promise<void> => {
      await process.sleep(20, signal)
      if (this.failure) throw this.failure
      if (!this.sim.reaches(host, 'registry'))
        throw unavailable('registryUnreachable', `Get "https://${reference.domain}/v2/": connect ETIMEDOUT`)
    }
    const blobs = this.#blobs
    return {
      manifest: async (tagOrDigest, signal) => {
        await request(signal)
        const manifests = this.#repositories.get(repositoryOf(reference))
        const digest = manifests?.get(tagOrDigest)
        if (digest) return fetched(blobs.get(digest)!, digest, '')
        if (manifests)
          throw notFound('manifestUnknown', `manifest for ${familiarString(reference)} not found: manifest unknown`)
        throw notFound(
          'pullDenied',
          `pull access denied for ${familiarName(reference)}, repository does not exist or may require 'docker login'`,
        )
      },
      smallBlob: ({ digest }, signal) => request(signal).then(() => blobs.get(digest)!),
      blob: async ({ digest }) => {
        await request()
        if (this.#missingLayers.has(digest)) throw notFound('blobUnknown', `blob unknown to registry: ${digest}`)
        return (async function* () {
          yield blobs.get(digest)!
        })()
      },
    }
  }
}
