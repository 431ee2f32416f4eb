// References and documents of registries, for `manifest` and `buildx imagetools`.
import { Exit } from '../command.js'
import { familiar, splitTag } from '../image-reference.js'

/** The media type of Docker's index for several platforms. */
export const DOCKER_LIST = 'application/vnd.docker.distribution.manifest.list.v2+json'
/** The media type of OCI's index. */
export const OCI_INDEX = 'application/vnd.oci.image.index.v1+json'
/** The media type of OCI's manifest for a single image. */
export const OCI_MANIFEST = 'application/vnd.oci.image.manifest.v1+json'

/** The platform of an image, in a list or index. */
export interface Platform {
  architecture: string
  os: string
  'os.version'?: string
  'os.features'?: string[]
  variant?: string
}
/** A descriptor that refers to a blob or manifest. */
export interface Descriptor {
  mediaType: string
  digest: string
  size: number
  platform?: Platform
  readonly annotations?: Readonly<Record<string, string>>
}
/** A manifest, list or index. */
export interface Manifest {
  readonly schemaVersion: number
  readonly mediaType?: string
  readonly config?: Descriptor
  readonly layers?: Descriptor[]
  readonly manifests?: Descriptor[]
}

/** A reference in its parts. */
export interface Name {
  readonly domain: string
  readonly path: string
  readonly tag: string
  /** The whole reference, with docker.io and latest. */
  readonly full: string
}

/** Parses a reference. @throws Exit */
export function nameOf(reference: string): Name {
  const at = reference.indexOf('@')
  const whole = familiar(at < 0 ? reference : reference.slice(0, at))
  const { repository, tag } = splitTag(whole)
  const slash = repository.indexOf('/')
  if (slash < 0 || /[^a-z0-9._\-/:[\]]/.test(repository)) throw new Exit(1, `invalid reference format: "${reference}"`)
  const of = at < 0 ? `:${tag || 'latest'}` : reference.slice(at)
  return {
    domain: repository.slice(0, slash),
    path: repository.slice(slash + 1),
    tag: at < 0 ? tag || 'latest' : reference.slice(at + 1),
    full: `${repository}${of}`,
  }
}

/** Whether a descriptor stands for an index. */
export const isIndex = ({ mediaType }: Pick<Descriptor, 'mediaType'>): boolean =>
  mediaType === OCI_INDEX || mediaType === DOCKER_LIST
