import { LABEL, type Project } from '../../compose/index.js'
import { type Service, type ServiceSpec, STACK } from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import { registryAuthHeader } from '../registry-auth.js'

/** Whether the images of services are resolved to digests: always, only if the name has changed, or never. */
export type Resolve = 'always' | 'changed' | 'never'

interface Digest {
  readonly digest: string
  readonly platforms: readonly { Architecture: string; OS: string }[]
}

const hasTag = (image: string): boolean => image.includes('@') || image.lastIndexOf(':') > image.lastIndexOf('/')
/** An image's name as docker writes it into a service: without docker.io and library, and with a tag. */
const plain = (image: string): string => {
  const short = image.replace(/^(?:index\.)?docker\.io\/(?:library\/)?/, '')
  return hasTag(short) ? short : `${short}:latest`
}

async function digestOf(api: Api, image: string): Promise<Digest | null> {
  if (image.includes('@')) return null
  try {
    const d = await api.get<{
      Descriptor: { digest: string }
      Platforms: { architecture: string; os: string }[] | null
    }>(`/distribution/${plain(image)}/json`)
    const platforms = (d.Platforms ?? []).map((p) => ({ Architecture: p.architecture, OS: p.os }))
    return { digest: d.Descriptor.digest, platforms }
  } catch {
    return null // no registry has it, or none answers; this is reported where it matters
  }
}

/** What is known about the images of the services. */
export class ImageResolver {
  readonly #digests = new Map<string, Digest | null>()
  /** Ids of the images that were built here, by name. */
  readonly built = new Map<string, string>()

  constructor(
    readonly api: Api,
    readonly resolve: Resolve,
    readonly warn: (text: string) => void,
  ) {}

  /** Asks registries for digests, so that all nodes run the same image. */
  async resolveAll(p: Project, old: readonly Service[]): Promise<void> {
    const wanted = Object.entries(p.services).filter(([name, s]) => {
      const before = old.find((o) => o.Spec.Name === `${p.name}_${name}`)
      const isSame = before?.Spec.Labels?.[STACK.image] === s.image
      return this.resolve === 'always' || (this.resolve === 'changed' && !isSame)
    })
    await Promise.all([...new Set(wanted.map(([, s]) => s.image!))].map((image) => this.resolveDigest(image)))
  }

  /** Resolves a name to its digest, from the registry or from the nodes that have the image. */
  async resolveDigest(image: string): Promise<void> {
    this.#digests.set(image, await digestOf(this.api, image))
  }

  isKnown(image: string): boolean {
    return this.#digests.get(image) !== null
  }

  /** The specification with the exact image that nodes are to run. */
  pin = (spec: ServiceSpec, old: Service | null): ServiceSpec => {
    const { ContainerSpec, Placement } = spec.TaskTemplate
    const image = ContainerSpec.Image
    const found = this.#digests.get(image)
    const withImage = (Image: string, Platforms: unknown, more: object = {}): ServiceSpec => ({
      ...spec,
      TaskTemplate: {
        ...spec.TaskTemplate,
        ...more,
        ContainerSpec: { ...ContainerSpec, Image },
        Placement: { ...Placement, Platforms },
      },
    })
    if (found) return withImage(`${plain(image)}@${found.digest}`, found.platforms)
    const id = this.built.get(image)
    const before = old?.Spec
    const isSame = before?.Labels?.[STACK.image] === image
    if (id) {
      // The name does not say that the content changed, so a label does.
      const isAnother = isSame && before?.Labels?.[LABEL.image] !== id
      const pinned = withImage(plain(image), undefined, isAnother ? { ForceUpdate: 1 } : {})
      return { ...pinned, Labels: { ...pinned.Labels, [LABEL.image]: id } }
    }
    // An unreachable registry is no reason to replace tasks.
    if (before && isSame)
      return withImage(before.TaskTemplate.ContainerSpec.Image, before.TaskTemplate.Placement?.Platforms)
    if (this.resolve === 'never') return spec
    if (!image.includes('@'))
      this.warn(
        `failed to resolve the digest of ${plain(image)}: each node pulls it by name, and may get a different version`,
      )
    return withImage(plain(image), undefined)
  }
}

/**
 * The header with the credentials for a service's registry, which the nodes need to pull the image. Empty unless
 * `isSent`.
 */
export const authHeader = (spec: ServiceSpec, isSent: boolean): Record<string, string> =>
  isSent ? registryAuthHeader(spec.Labels[STACK.image] ?? '') : {}
