import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { RegistryLogin } from '#proto'
import { hasLogin } from '../../common/api/registry-login.js'
import { forbidden, invalid, ShoalError } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { haveSameImages, type PlatformImage } from '../../common/rules/platform-images.js'
import { taggedName } from '../../common/rules/project-images.js'
import { requireStack } from '../../manager/index.js'
import type { RegistryAuth, RemoteImage } from '../../runtime/index.js'
import type { ApiModules } from '../contract.js'
import { describePlatformImage } from '../platform-image.js'
import { type Query, text } from '../query.js'
import { decodedAuth, registryAuth } from '../registry-auth.js'
import { resolveBuiltImage, resolveImage } from '../resolve-image.js'
import { clientGone } from '../streams.js'
import { split } from './images.js'
import { authOf } from './registries.js'

/** What registries and nodes say of an image, without pulling it. */
export function registerDistribution(app: FastifyInstance, m: ApiModules): void {
  app.get<{ Params: { '*': string } }>('/distribution/*', async (request) => {
    const { name } = split(request.params['*'], ['json'])
    const id = text(request.query as Query, 'id')
    if (id !== '') {
      if (request.scope) throw forbidden('adminOnly', 'only an admin may look up an image by its ID')
      const built = await resolveBuiltImage(m, name, id)
      return { Descriptor: built.descriptor, Platforms: built.platforms, ID: built.id }
    }
    const auth = await chooseLogin(m, name, registryAuth(request))
    const gone = clientGone(request)
    const stack = text(request.query as Query, 'stack')
    if (stack !== '') requireStack(request.caller, stack)
    const stored = stack === '' || hasLogin(registryAuth(request)) ? undefined : storedLogin(m, stack, name)
    const fromRegistry = (given?: AbortSignal): Promise<RemoteImage> => {
      const signal = given ? AbortSignal.any([given, gone]) : gone
      // The stack's login comes last, since it may have expired.
      return m.engine.images.resolveRemote(name, { auth, signal }).catch((caught: unknown) => {
        if (!stored || signal.aborted) throw caught
        return m.engine.images.resolveRemote(name, { auth: { ...registryAuth(request), ...stored }, signal })
      })
    }
    const image = await resolveImage(m, name, fromRegistry, (reference) =>
      m.cluster.features().stackPolicy.imageOwner(reference, request.caller),
    )
    return {
      Descriptor: image.descriptor,
      Platforms: image.platforms,
      Warning: image.warning,
      Built: image.isBuilt,
      Stack: image.stack,
      Project: image.isBuilt && m.cluster.features().stackPolicy.imageProject(name, image.descriptor.digest),
      Cached: image.isCached,
      Unconfirmed: image.unconfirmed,
    }
  })

  app.get<{ Params: { name: string } }>('/shoal/node/tag-digest/:name', async (request) => {
    const reference = text(request.query as Query, 'reference')
    const auth = await stackLogin(m, request, reference)
    const [architecture, options] = [
      text(request.query as Query, 'architecture'),
      { auth, signal: clientGone(request) },
    ]
    if (architecture !== '') return { Image: await describePlatformImage(m, { reference, architecture }, options) }
    return { Digest: await m.engine.images.remoteDigest(reference, options) }
  })

  app.get<{ Params: { name: string } }>('/shoal/stacks/:name/image', async (request) => {
    const reference = text(request.query as Query, 'reference')
    const auth = await stackLogin(m, request, reference)
    const other = text(request.query as Query, 'sameAs')
    if (other !== '')
      return { Error: '', IsSame: await isSameForCluster(m, [reference, other], { auth, signal: clientGone(request) }) }
    if ((await m.cluster.nodeProxy()!.queryImage(reference)).digest !== '') return { Error: '' }
    return m.engine.images.resolveRemote(reference, { auth, signal: clientGone(request) }).then(
      () => ({ Error: '' }),
      (e: unknown) => ({ Error: ShoalError.from(e).message }),
    )
  })
}

/** Whether two references of one repository give each of the cluster's architectures the same image. */
async function isSameForCluster(
  m: ApiModules,
  references: readonly [string, string],
  options: { readonly auth: RegistryAuth; readonly signal: AbortSignal },
): Promise<boolean> {
  if (new Set(references.map(taggedName)).size > 1)
    throw invalid('badQuery', `sameAs is ${printable(references[1], 200)}: give another digest of the same name`)
  const architectures = m.cluster.features().stacks.architectures()
  const imagesOf = async (reference: string): Promise<PlatformImage[]> => {
    const all = architectures.map((architecture) => describePlatformImage(m, { reference, architecture }, options))
    return (await Promise.all(all)).flatMap((image) => image ?? [])
  }
  return haveSameImages(await imagesOf(references[0]), await imagesOf(references[1]), architectures)
}

/** The login at an image's registry that the stack's services have from `--with-registry-auth`. */
const storedLogin = (m: ApiModules, stack: string, reference: string): RegistryAuth | undefined =>
  m.cluster.features().registries.ofStack(stack, reference).map(decodedAuth).find(hasLogin)

/** The login for an image of the stack in the path: the request's, that of the stack's services, or the cluster's. */
export function stackLogin(
  m: ApiModules,
  request: FastifyRequest<{ Params: { name: string } }>,
  reference: string,
): Promise<RegistryAuth> {
  const stored = storedLogin(m, request.params.name, reference)
  const own = registryAuth(request)
  return chooseLogin(m, reference, hasLogin(own) ? own : { ...own, ...stored })
}

/** The given login, or else the cluster's. */
async function chooseLogin(m: ApiModules, name: string, given: RegistryAuth): Promise<RegistryAuth> {
  const login = hasLogin(given) ? null : await clusterLogin(m, name)
  return login ? { ...given, ...authOf(login) } : given
}

/**
 * The cluster's login at an image's registry. If no manager answers, the registry is asked without it, since most
 * images are public.
 */
async function clusterLogin(m: ApiModules, name: string): Promise<RegistryLogin | null> {
  try {
    return m.cluster.nodeProxy() ? await m.cluster.features().registries.credentials(name) : null
  } catch (e) {
    m.logger.warn("failed to get the cluster's registry credentials", { name, error: String(e) })
    return null
  }
}
