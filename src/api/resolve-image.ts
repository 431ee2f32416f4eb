import { FindImageResponse } from '#proto'
import { forbidden, isKind, notFound, ShoalError, unlessAborted } from '../common/index.js'
import { printable } from '../common/printable.js'
import { foreignImageMessage } from '../common/rules/stack-image.js'
import {
  type Descriptor,
  type Image,
  parseReference,
  type RemoteImage,
  repositoryOf,
  withDefaultTag,
} from '../runtime/index.js'
import type { ApiModules } from './contract.js'

/** Clients look only at the digest. */
const ANY_MANIFEST = 'application/vnd.oci.image.manifest.v1+json'

/** How long a registry may take to say whether it has another image than the one that was built, in ms. */
const COMPARE_TIMEOUT_MS = 2_000

/** The image that a name stands for. */
export interface ResolvedImage extends RemoteImage {
  /** Why this may not be the image that the registry has under the name. */
  readonly warning?: string
  /** The registry has failed, and this is what a node has pulled earlier. */
  readonly isCached?: true
  /** It was built or loaded on a node, and is in no registry. */
  readonly isBuilt?: boolean
  /** The stack that it was built for. */
  readonly stack?: string
  /** Set if a node that does not answer may have a later build: its name, and when this image got the name. */
  readonly unconfirmed?: { readonly Node: string; readonly TaggedAt: string }
}

/**
 * Finds the digest that an image's name stands for. `docker service create` asks for it before it sends a service, so
 * that all tasks run the same image. On a manager, an image that was built on a node, and that no registry has, takes
 * precedence. If the registry fails, an image that nodes have is used. A deployer gets no image of another stack.
 */
export async function resolveImage(
  m: Pick<ApiModules, 'cluster' | 'engine' | 'logger' | 'clock'>,
  name: string,
  fromRegistry: (signal?: AbortSignal) => Promise<RemoteImage>,
  ownerOf?: (reference: string) => Promise<{ readonly stack: string; readonly isAllowed: boolean } | null>,
): Promise<ResolvedImage> {
  const proxy = m.cluster.nodeProxy()
  if (!proxy) return fromRegistry()
  const found = await proxy.queryImage(name).catch((e: unknown) => {
    // Without a leader, the service will be refused in a moment, with the reason.
    m.logger.debug('failed to look up image on nodes', { name, error: String(e) })
    return FindImageResponse.create()
  })
  const isBuilt = found.digest !== '' && !found.isFromRegistry
  const isPinned = name.includes('@')
  const owner = isBuilt ? await ownerOf?.(isPinned ? name : `${name}@${found.digest}`) : null
  if (owner && !owner.isAllowed) {
    const refusal = forbidden('otherStack', foreignImageMessage(name))
    return fromRegistry().catch(() => Promise.reject(refusal))
  }
  if (isPinned) {
    // A digest is the same image everywhere, so only its platforms are in question.
    if (found.platforms.length === 0) return fromRegistry()
    if (isBuilt && !namesRegistry(name)) return withPlatform(m, name, found)
    return fromRegistry().catch(() => withPlatform(m, name, found))
  }
  const chosen = await chooseImage(m, name, found, fromRegistry)
  const image: ResolvedImage = owner && chosen.isBuilt ? { ...chosen, stack: owner.stack } : chosen
  if (found.workerBuildDigest === '' || found.workerBuildDigest === image.descriptor.digest) return image
  const worker = printable(found.workerBuildHostname)
  const unused = `worker ${worker} has a newer build of ${name}, which is not used: build it on a manager, or run "shoal node update --label-add shoal.images=trusted ${worker}"`
  return { ...image, warning: image.warning ? `${image.warning}; ${unused}` : unused }
}

/** Finds the digest of an image that was built on this node under a name. @throws notFound `noSuchImage` */
export async function resolveBuiltImage(
  m: Pick<ApiModules, 'cluster' | 'engine' | 'logger'>,
  name: string,
  id: string,
): Promise<RemoteImage & { readonly id: string }> {
  const image = await m.engine.images.identify(name, id)
  if (!image) throw notFound('noSuchImage', `No such image: ${id}`)
  // With this lookup the leader stores the tag, and the stack that owns it.
  await m.cluster
    .nodeProxy()
    ?.queryImage(name)
    .catch((e: unknown) => m.logger.debug('failed to look up image on nodes', { name, error: String(e) }))
  const platforms = (image.platforms ?? []).map(({ os, architecture, variant }) => ({
    os,
    architecture,
    ...(variant && { variant }),
  }))
  return { id: image.id, descriptor: { mediaType: ANY_MANIFEST, digest: image.digest, size: 0 }, platforms }
}

async function chooseImage(
  m: Pick<ApiModules, 'engine' | 'logger' | 'clock'>,
  name: string,
  found: FindImageResponse,
  fromRegistry: (signal?: AbortSignal) => Promise<RemoteImage>,
): Promise<ResolvedImage> {
  if (found.digest !== '' && !found.isPublished) {
    const unconfirmed = { Node: printable(found.silentHostname), TaggedAt: new Date(found.namedMs).toJSON() }
    const built = {
      ...(await withPlatform(m, name, found)),
      isBuilt: true,
      ...(found.silentHostname && { unconfirmed }),
    }
    const inRegistry = namesRegistry(name) ? await digestInRegistry(m, fromRegistry) : null
    if (inRegistry === null || inRegistry === found.digest) return built
    const remedy = found.isStored
      ? `to use the registry's, run "shoal pull ${name}" on a manager`
      : 'push it, or remove it from that node with "shoal rmi"'
    const warning = `${name} was built or loaded on a node, and is used instead of the different image in the registry: ${remedy}`
    return { ...built, warning }
  }
  try {
    return await fromRegistry()
  } catch (e) {
    if (found.digest === '') throw e
    m.logger.warn('failed to resolve image in registry: using the digest found on nodes', {
      name,
      digest: found.digest,
      error: String(e),
    })
    const onNodes = await withPlatform(m, name, found)
    if (!found.isFromRegistry) return { ...onNodes, isBuilt: true }
    const warning = `failed to ask the registry for ${name}, so an image from an earlier pull is used, which may be outdated: ${ShoalError.from(e).message}`
    return { ...onNodes, warning, isCached: true }
  }
}

/** A name without a registry is not looked up for a comparison: Docker Hub's image of that name is usually unrelated. */
const namesRegistry = (name: string): boolean => parseReference(name).domain !== 'docker.io'

/** Null if the registry does not have the image, or does not answer quickly. */
async function digestInRegistry(
  m: Pick<ApiModules, 'clock'>,
  fromRegistry: (signal: AbortSignal) => Promise<RemoteImage>,
): Promise<string | null> {
  const timeout = new AbortController()
  using _timer = m.clock.after(COMPARE_TIMEOUT_MS, () => timeout.abort())
  try {
    return (await unlessAborted(fromRegistry(timeout.signal), timeout.signal)).descriptor.digest
  } catch {
    return null
  }
}

/** Adds the platforms that nodes have reported. Older ones report none, which leaves that of the image here. */
async function withPlatform(
  m: Pick<ApiModules, 'engine'>,
  name: string,
  found: FindImageResponse,
): Promise<RemoteImage> {
  const { digest } = found
  const image = await m.engine.images.get(name).catch((e: unknown) => {
    if (isKind(e, 'notFound')) return null
    throw e
  })
  const isSame = image !== null && hasDigest(image, name, digest)
  const platforms = isSame && found.platforms.length === 0 ? [image.config] : found.platforms
  const descriptor: Descriptor =
    isSame && image.manifest?.digest === digest ? image.manifest : { mediaType: ANY_MANIFEST, digest, size: 0 }
  return {
    descriptor,
    platforms: platforms.map(({ os, architecture, variant }) => ({ os, architecture, ...(variant && { variant }) })),
  }
}

const hasDigest = (image: Image, name: string, digest: string): boolean =>
  image.manifest?.digest === digest ||
  image.repoDigests.some((d) => {
    const known = parseReference(d)
    return known.digest === digest && repositoryOf(known) === repositoryOf(withDefaultTag(parseReference(name)))
  })
