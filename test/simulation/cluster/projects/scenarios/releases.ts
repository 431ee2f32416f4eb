// The releases v0, v1 and so on of an image that several services share, and their migration.
import type { Digest } from '../../../../../src/runtime/index.js'
import type { Container } from '../../model/container.js'
import type { Simulation } from '../../simulation.js'
import type { ServiceDefinition } from '../project.js'

const IMAGE = 'registry.example.com/shop-app:latest'
const RELEASE_FILE = '/app/release'

/** A server with the shared image. */
export const APP = { more: { image: IMAGE } } as const satisfies ServiceDefinition
/** A job that writes its release to schema/version, and a server that waits for it. */
export const MIGRATED_APP = {
  migrate: { ...APP, kind: 'job', mounts: ['schema:/schema'] },
  web: { ...APP, dependsOn: 'migrate', mounts: ['schema:/schema'] },
} as const

export const releaseOf = ({ files }: Container): string | null => files.read(RELEASE_FILE)

export class Releases {
  /** The release that the tag has in the registry. */
  latest = ''
  /** The releases in the registry and the built ones that have had a container, by the digest of an image or index. */
  readonly #releases = new Map<string, string>()
  /** The images in the registry, by release. */
  readonly #images = new Map<string, Digest>()

  constructor(private readonly sim: Simulation) {
    this.publish('v0')
    sim.containerStarted.on((container) => this.#onStart(container))
  }

  /** The release of an image, as a service names it. */
  of(image: string): string | undefined {
    return this.#releases.get(image.split('@')[1] ?? image)
  }

  /** Moves the tag to a release. No host has another architecture than amd64, so all have the same image. */
  publish(release: string, architectures = ['amd64']): void {
    const { registry } = this.sim
    const image = this.#images.getOrInsertComputed(release, () =>
      registry.publish(IMAGE, { files: { [RELEASE_FILE]: release } }),
    )
    const index = registry.publishIndex(IMAGE, Object.fromEntries(architectures.map((name) => [name, image])))
    this.#releases.set(image, release).set(index, release)
    this.latest = release
  }

  #onStart(container: Container): void {
    const release = releaseOf(container)
    if (release === null) return
    this.#releases.set(container.image.split('@')[1] ?? container.image, release)
    if (container.service.endsWith('_migrate')) container.files.write('/schema/version', release)
  }
}
