import { hasArchitecture, imagePlatforms, runsNatively } from '../../common/api/service-platforms.js'
import { type ImageDigest, imageDigest, type PlatformJson } from '../../common/api/service-updates.js'
import { serviceImageName as plain } from '../../common/rules/spec-normal-form.js'
import { foreignImageMessage } from '../../common/rules/stack-image.js'
import { LABEL, type Project } from '../../compose/index.js'
import { isJob, isOfProject, type Service, type ServiceSpec, STACK } from '../../compose/stack/index.js'
import { swarmServiceName } from '../../compose/translate/index.js'
import { type Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import { credentials, registryAuthHeader, registryOf } from '../registry-auth.js'

/** Whether the images of services are resolved to digests: always, only if the name has changed, or never. */
export type Resolve = 'always' | 'changed' | 'never'

/** How many images are looked up at a time over SSH, where each further connection is a login. */
const SSH_LOOKUPS_MAX = 4

/**
 * Whether a service was deployed with this image name. After `service update --image`, a project's service no longer was,
 * while that of a stack keeps its label, as in Docker.
 */
export function isDeployedWith(spec: Service['Spec'] | undefined, image: string): boolean {
  if (spec?.Labels?.[STACK.image] !== image) return false
  const [name, digest] = plain(image).split('@')
  const [runningName = '', runningDigest] = spec.TaskTemplate.ContainerSpec.Image.split('@')
  return !isOfProject(spec) || (digest ? digest === runningDigest : name === plain(runningName))
}

/** What is known about the images of the services. */
export class ImageResolver {
  readonly #digests = new Map<string, ImageDigest | null>()
  /** The platforms of the images whose digests are not resolved: those that name one, and those of init containers. */
  readonly #imagePlatforms = new Map<string, Promise<PlatformJson[]>>()
  /** The same for the images of each service, by its name. An image that runs natively on none of its nodes has none. */
  readonly #servicePlatforms = new Map<string, { readonly own?: PlatformJson[]; readonly init: PlatformJson[][] }>()
  /** Why names could not be resolved. */
  readonly #errors = new Map<string, string>()
  /** The names of the images that belong to another stack. A registry's refusal has the same status. */
  readonly refused = new Set<string>()
  readonly #kept = new Set<string>()
  /** Ids of the images that were built here, by name. */
  readonly built = new Map<string, string>()
  /** The names of the images that a dry run would build anew, and whose digests are therefore not known. */
  readonly unbuilt = new Set<string>()
  /** The deployed service whose digest a service keeps instead of following its tag, by service name. */
  readonly keepsImage = new Map<string, Service>()
  /** Whether the request marks those services for the leader. */
  isResolvedByLeader = false
  /** Whether a deployer builds the images. A deployer can neither inspect nor tag an image. */
  isDeployer = false
  /** The stack whose stored registry login the lookups may use. */
  loginStack: string | undefined

  constructor(
    readonly api: Api,
    readonly resolve: Resolve,
    readonly warn: (text: string) => void,
    /** Whether registries are asked with the user's login. */
    readonly sendsLogin = false,
  ) {}

  /** Asks registries for digests, so that all nodes run the same image. */
  async resolveAll(p: Project, old: readonly Service[]): Promise<void> {
    const wanted = Object.entries(p.services).filter(([name, s]) => {
      const before = old.find((o) => o.Spec.Name === `${p.name}_${name}`)
      const isSame = before?.Spec.Labels?.[STACK.image] === s.image
      return this.resolve === 'always' || (this.resolve === 'changed' && !isSame)
    })
    const images = [...new Set(wanted.map(([, s]) => s.image!))].filter((image) => !this.#digests.has(image))
    const keys = this.resolve === 'never' ? [] : Object.keys(p.services)
    const lookups = [
      ...images.map((image) => () => this.resolveDigest(image)),
      ...keys.map((key) => () => this.#resolvePlatforms(p, key, old)),
    ]
    const resolveRest = async (): Promise<void> => {
      for (let lookUp = lookups.shift(); lookUp; lookUp = lookups.shift()) await lookUp()
    }
    const length = this.api.host.startsWith('ssh://') ? SSH_LOOKUPS_MAX : lookups.length
    await Promise.all(Array.from({ length }, resolveRest))
  }

  /** Fills in the service's entry of `#servicePlatforms`. A digest that is deployed already is not looked up again. */
  async #resolvePlatforms(p: Project, key: string, old: readonly Service[]): Promise<void> {
    const { image = '', composeOptions, deploy } = p.services[key]!
    const name = swarmServiceName(p, key)
    const placement = { stack: p.name, constraints: deploy?.placement?.constraints ?? [] }
    const ifNative = async (platforms: PlatformJson[]): Promise<PlatformJson[]> =>
      (await runsNatively(this.api, platforms, placement)) ? platforms : []
    const init: PlatformJson[][] = []
    for (const { Image } of composeOptions?.PreStart ?? [])
      if (Image) init.push(await ifNative(await this.#lookUpPlatforms(Image)))
    this.#servicePlatforms.set(name, { init })
    if (!image.includes('@')) return
    const same = old.find(({ Spec }) => Spec.Name === name && Spec.Labels?.[STACK.image] === image)
    const stored = (same?.Spec.TaskTemplate.Placement?.Platforms ?? []) as PlatformJson[]
    const hasSameNodes = String(same?.Spec.TaskTemplate.Placement?.Constraints ?? '') === placement.constraints.join()
    if (same && hasSameNodes) return
    const own = await ifNative(stored.length > 0 ? stored : await this.#lookUpPlatforms(image))
    this.#servicePlatforms.set(name, { own, init })
  }

  #lookUpPlatforms(image: string): Promise<PlatformJson[]> {
    return this.#imagePlatforms.getOrInsertComputed(image, () =>
      imagePlatforms(this.api, plain(image), this.sendsLogin ? registryAuthHeader(image) : {}),
    )
  }

  /** Returns the platforms on which both a service's image and its init containers run. */
  #commonPlatforms(service: string, resolved: PlatformJson[] | undefined): PlatformJson[] | undefined {
    const found = this.#servicePlatforms.get(service)
    let platforms = found?.own ?? resolved
    for (const ofInit of found?.init ?? []) {
      const common = platforms?.length ? platforms.filter((p) => hasArchitecture(ofInit, p.Architecture)) : ofInit
      // An empty list would allow all nodes.
      if (common.some(({ OS }) => OS === 'linux')) platforms = common
    }
    return platforms
  }

  /** Resolves a name to its digest, from the registry or from the nodes that have the image. */
  async resolveDigest(image: string): Promise<void> {
    this.#digests.set(image, null)
    if (image.includes('@')) return
    try {
      const headers = this.sendsLogin ? registryAuthHeader(image) : {}
      const query = this.loginStack === undefined ? undefined : { stack: this.loginStack }
      this.#digests.set(image, await imageDigest(this.api, plain(image), headers, query))
    } catch (e) {
      if (e instanceof ApiError && e.status === 403 && e.message.endsWith(foreignImageMessage(plain(image))))
        this.refused.add(image)
      this.#errors.set(image, (e as Error).message)
    }
  }

  /** Makes a name stand for an image that the deploy has built, whatever a registry or another node has under it. */
  setBuilt(image: string, id: string, { digest, platforms }: ImageDigest): void {
    this.built.set(image, id)
    this.#digests.set(image, { digest, platforms, warning: undefined, isCached: false, isBuilt: true })
  }

  /** Makes a name stand for the image of a deployed service, whatever its lookup has found. */
  setDeployed(image: string, { Spec: { TaskTemplate } }: Service): void {
    const digest = TaskTemplate.ContainerSpec.Image.split('@')[1]
    const platforms = (TaskTemplate.Placement?.Platforms ?? []) as PlatformJson[]
    if (digest) this.#digests.set(image, { digest, platforms, warning: undefined, isCached: false })
  }

  /** Makes a name stand for an earlier image of its tag, which is taken to have the same platforms. */
  setDigest(image: string, digest: string): void {
    const platforms = this.#digests.get(image)?.platforms ?? []
    this.#digests.set(image, { digest, platforms, warning: undefined, isCached: false })
  }

  /** The image's name with the digest that it was resolved to, if any. */
  pinnedName(image: string): string {
    const digest = this.#digests.get(image)?.digest
    return digest ? `${plain(image)}@${digest}` : image
  }

  isKnown(image: string): boolean {
    return this.#digests.get(image) !== null
  }

  /** The result of an image's lookup. Null if it has failed, and undefined if there was none. */
  lookupOf(image: string): ImageDigest | null | undefined {
    return this.#digests.get(image)
  }

  /** Returns why the lookup of an image has failed. An image that was built here needs no lookup. */
  failureOf(image: string, isBuilt = false): string | undefined {
    const found = this.#digests.get(image)
    return found?.isCached ? found.warning : found || isBuilt ? undefined : this.#errors.get(image)
  }

  /** Checks that the digests of all images were found. @throws Exit */
  requireResolved(p: Project, flag = '--resolve-image always'): void {
    const services = Object.values(p.services)
    const built = new Set(services.flatMap((s) => (s.build ? s.image! : [])))
    const errors = [...new Set(services.map((s) => s.image!))].flatMap((image) => {
      const failure = this.failureOf(image, built.has(image))
      return failure ? `failed to resolve the digest of ${plain(image)}: ${failure}` : []
    })
    const lacksLogin = services.some(
      ({ image }) => !this.sendsLogin && this.failureOf(image!, built.has(image!)) && credentials(registryOf(image!)),
    )
    const remedy = `Nothing was deployed; try again, or omit ${flag}${lacksLogin ? '. For a private image, add --with-registry-auth' : ''}`
    if (errors.length > 0) throw new Exit(1, [...errors, remedy].join('\n'))
  }

  /** Names the services that `pin` has left with their image after a failed lookup; "" if there are none. */
  keptWarning(): string {
    const names = [...this.#kept].join(', ')
    return (
      names &&
      `the old image stays in ${names}, since the lookup of its tag failed: deploy again when the registry answers`
    )
  }

  /** The specification with the exact image that nodes are to run. */
  pin = (spec: ServiceSpec, old: Service | null): ServiceSpec => {
    const { ContainerSpec, Placement } = spec.TaskTemplate
    const image = ContainerSpec.Image
    const found = this.#digests.get(image)
    const withImage = (Image: string, platforms: unknown, more: object = {}): ServiceSpec => ({
      ...spec,
      TaskTemplate: {
        ...spec.TaskTemplate,
        ...more,
        ContainerSpec: { ...ContainerSpec, Image },
        Placement: {
          ...Placement,
          Platforms: this.#commonPlatforms(spec.Name, platforms as PlatformJson[] | undefined),
        },
      },
    })
    const before = old?.Spec
    if (this.unbuilt.has(image)) return withImage(plain(image), before?.TaskTemplate.Placement?.Platforms)
    const isSame = isDeployedWith(before, image)
    const kept = this.keepsImage.get(spec.Name)?.Spec.TaskTemplate
    if (kept) return withImage(kept.ContainerSpec.Image, kept.Placement?.Platforms)
    if (found?.warning) this.warn(found.warning)
    if (before && isSame && found && mayBeOlder(found, old)) {
      this.warn(
        `${spec.Name} keeps its image, since node ${found.unconfirmed!.Node} does not answer, and the others have only a build of ${plain(image)} from before the service's last update: build it again to replace it`,
      )
      return withImage(before.TaskTemplate.ContainerSpec.Image, before.TaskTemplate.Placement?.Platforms)
    }
    // What a node has pulled under the name may be older than what the service runs.
    if (found && !(found.isCached && isSame)) return withImage(`${plain(image)}@${found.digest}`, found.platforms)
    const id = this.built.get(image)
    if (id) {
      // The name does not say that the content changed, so a label does.
      const isAnother = isSame && before?.Labels?.[LABEL.image] !== id
      const pinned = withImage(plain(image), undefined, isAnother ? { ForceUpdate: 1 } : {})
      return { ...pinned, Labels: { ...pinned.Labels, [LABEL.image]: id } }
    }
    const error = found ? undefined : this.#errors.get(image)
    // An unreachable registry is no reason to replace tasks.
    if (before && isSame) {
      if (this.failureOf(image, false)) this.#kept.add(spec.Name)
      if (error)
        this.warn(`failed to resolve the digest of ${plain(image)}, so a newer image is not deployed: ${error}`)
      return withImage(before.TaskTemplate.ContainerSpec.Image, before.TaskTemplate.Placement?.Platforms)
    }
    if (this.resolve === 'never') return spec
    if (!image.includes('@'))
      this.warn(
        `failed to resolve the digest of ${plain(image)}: each node pulls it by name, and may get a different version${error ? ` (${error})` : ''}`,
      )
    return withImage(plain(image), undefined)
  }
}

/** Whether the service's image may be a later build, which only a node that does not answer has under the name. */
const mayBeOlder = ({ digest, unconfirmed }: ImageDigest, { Spec, UpdatedAt = '' }: Service): boolean =>
  unconfirmed !== undefined &&
  /@sha256:/.test(Spec.TaskTemplate.ContainerSpec.Image) &&
  !Spec.TaskTemplate.ContainerSpec.Image.endsWith(digest) &&
  Date.parse(unconfirmed.TaggedAt) < Date.parse(UpdatedAt)

/**
 * The header with the credentials for a service's registry, which the nodes need to pull the image. Empty unless
 * `isSent`.
 */
export const authHeader = (spec: ServiceSpec, isSent: boolean): Record<string, string> =>
  isSent ? registryAuthHeader(spec.Labels[STACK.image] ?? '') : {}

/**
 * Gives the user's present login to a service that a deploy leaves as it is. The stored one may have expired. A job without
 * a schedule pulls nothing more.
 */
export async function refreshLogin(api: Pick<Api, 'get' | 'post'>, { ID, Spec }: Service): Promise<void> {
  const image = Spec.Labels[STACK.image] ?? ''
  if ((isJob(Spec.Mode) && !Spec.Schedule) || credentials(registryOf(image)) === null) return
  const current = await api.get<Service>(`/services/${ID}`)
  await api.post(`/services/${ID}/update`, {
    query: { version: current.Version.Index, onlyRegistryAuth: true },
    body: current.Spec,
    headers: registryAuthHeader(image),
  })
}
