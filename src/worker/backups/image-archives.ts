import { statfs } from 'node:fs/promises'
import type { Readable } from 'node:stream'
import type { BackupImage } from '#proto'
import { withClusterLogin } from '../../common/api/registry-login.js'
import { type Clock, humanSize, notFound, type Timer, unavailable } from '../../common/index.js'
import type { NamedImage } from '../../common/rules/backup-images.js'
import type { ContainerService } from '../../engine/index.js'
import {
  familiarString,
  isInRegistry,
  type LocalImageService,
  parseReference,
  type RegistryAuth,
  withDefaultTag,
} from '../../runtime/index.js'
import { checkProjectFilesOwner, type ImageDistribution } from '../images/index.js'
import { FREE_SPACE_POLL_MS, REGISTRY_RETRY_MS, REGISTRY_TIMEOUT_MS } from './options.js'
import { spareBytes } from './scratch-space.js'

/** What backups need of the daemon's images. */
export interface ImageArchiveModules {
  readonly clock: Clock
  readonly images: LocalImageService
  readonly distribution: Pick<ImageDistribution, 'fetch' | 'credentials'>
  readonly containers: Pick<ContainerService, 'userOfImage'>
}

/** A registry under such a name runs on the cluster's own hosts, and is lost with them. */
const LOOPBACK = /^(localhost|127(\.\d+){3}|\[::1\])(:\d+)?$/
/** Stands in for the repository of an image that a service names by its id. */
const UNNAMED = 'localhost/unnamed'

const isId = (reference: string): boolean => /^(sha256:)?[0-9a-f]{64}$/.test(reference)

/** A name by digest, under which fetching and loading move no tag. */
const nameOf = ({ reference, digest }: NamedImage): string =>
  isId(reference) ? `${UNNAMED}@${digest}` : familiarString({ ...parseReference(reference), tag: null, digest })

/** The images of services, as archives of `shoal save`. */
export class ImageArchives {
  /**
   * The time at which each registry last timed out, in ms of the monotonic clock. Its other images do not wait for it
   * again.
   */
  readonly #timeoutsMs = new Map<string, number>()

  constructor(private readonly modules: ImageArchiveModules) {}

  /** Whether a registry outside of the cluster confirms that it has the image. */
  async isInRegistry(image: BackupImage, signal: AbortSignal): Promise<boolean> {
    const { reference } = image
    const { clock } = this.modules
    const timeout = new AbortController()
    let timer: Timer | undefined
    try {
      if (isId(reference)) return false
      const { domain } = parseReference(reference)
      const isSilent = clock.monotonic() - (this.#timeoutsMs.get(domain) ?? -Infinity) < REGISTRY_RETRY_MS
      if (isSilent || LOOPBACK.test(domain)) return false
      timer = clock.after(REGISTRY_TIMEOUT_MS, () => {
        this.#timeoutsMs.set(domain, clock.monotonic())
        timeout.abort()
      })
      const both = AbortSignal.any([signal, timeout.signal])
      return await this.#withLogin(image, (auth) =>
        isInRegistry(this.modules.images.store, reference, { auth, signal: both }),
      )
    } catch {
      // A registry that is down, or refuses the login, cannot be relied on.
      signal.throwIfAborted()
      return false
    } finally {
      timer?.cancel()
    }
  }

  async has({ reference, digest }: NamedImage): Promise<boolean> {
    return (await this.modules.images.share.find(reference, digest).catch(() => null)) !== null
  }

  /** Refuses project files as the image of a command, which could read them. */
  checkRunnable({ reference }: NamedImage): Promise<void> {
    return checkProjectFilesOwner(this.modules.images, reference, '')
  }

  /** Passes the image's archive to `consume`. An image that is fetched for this is removed again, unless it is in use. */
  async read<T>(
    image: BackupImage,
    signal: AbortSignal,
    consume: (archive: Readable, digest: string) => Promise<T>,
  ): Promise<T> {
    const { images, containers } = this.modules
    const name = image.digest === '' ? image.reference : nameOf(image)
    const isFetched = !(await this.has(image))
    if (isFetched) await this.fetch({ ...image, reference: name }, signal)
    let archive: Readable | undefined
    try {
      const found = await images.share.find(name)
      if (!found) throw notFound('noSuchImage', 'the image was removed during the backup')
      archive = await images.save([nameOf({ ...image, digest: found.digest })])
      return await consume(archive, found.digest)
    } finally {
      archive?.destroy()
      const options = { force: false, prune: false, inUse: (id: string) => containers.userOfImage(id) }
      // The removal is refused if a task has begun to use the image.
      if (isFetched) await images.remove(name, options).catch(() => {})
    }
  }

  /** Gets an image from other nodes or its registry. It stops before the disk is full, which would stop a manager. */
  async fetch(image: BackupImage, signal: AbortSignal): Promise<void> {
    const { images, distribution, clock } = this.modules
    const full = new AbortController()
    const checkSpace = async (): Promise<void> => {
      const space = await statfs(images.store.options.root)
      const free = humanSize(space.bavail * space.bsize)
      if (spareBytes(space) <= 0)
        full.abort(unavailable('notEnoughSpace', `only ${free} are free in this node's data root: free some space`))
    }
    await checkSpace()
    using _timer = clock.every(FREE_SPACE_POLL_MS, () => void checkSpace().catch(() => {}))
    const both = AbortSignal.any([signal, full.signal])
    try {
      both.throwIfAborted()
      await distribution.fetch(image.reference, { signal: both }, () =>
        this.#withLogin(image, (auth) => images.pull(image.reference, { auth, signal: both })),
      )
    } catch (e) {
      both.throwIfAborted()
      throw e
    }
  }

  async load(archive: Readable): Promise<void> {
    await this.modules.images.load(archive, {})
  }

  /**
   * Gives a loaded image the tag in its reference, by which the next deploy finds it. `isPulled`: it came from a
   * registry, which may have a newer image under that tag. `movesTag`: also if another image has the tag.
   */
  async tag(
    image: NamedImage,
    { isPulled, movesTag }: { readonly isPulled: boolean; readonly movesTag: boolean },
  ): Promise<void> {
    const { images } = this.modules
    const found = await images.share.find(image.reference, image.digest)
    if (!found) throw notFound('noSuchImage', `the backup has no image with the digest ${image.digest}`)
    if (isId(image.reference)) return
    const { tag, ...repository } = withDefaultTag(parseReference(image.reference))
    const name = familiarString({ ...repository, tag, digest: null })
    if (tag && (movesTag || !(await images.share.find(name)))) await images.tag(nameOf(image), name)
    if (isPulled) await images.share.markPublished(nameOf(image))
  }

  #withLogin<T>({ reference, registryAuth }: BackupImage, request: (auth?: RegistryAuth) => Promise<T>): Promise<T> {
    const own: RegistryAuth | null = registryAuth
      ? JSON.parse(Buffer.from(registryAuth, 'base64url').toString('utf8'))
      : null
    return withClusterLogin(own, () => this.modules.distribution.credentials(reference), request)
  }
}
