import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { RegistryLogin } from '#proto'
import { hasLogin, withClusterLogin } from '../../common/api/registry-login.js'
import { conflict, forbidden, invalid, ShoalError } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { haveSameImages, type PlatformImage } from '../../common/rules/platform-images.js'
import { taggedName } from '../../common/rules/project-images.js'
import { stackOfImage } from '../../common/rules/stack-image.js'
import { requireStack } from '../../manager/index.js'
import type { RegistryAuth, RemoteImage } from '../../runtime/index.js'
import type { ApiModules } from '../contract.js'
import { describePlatformImage } from '../platform-image.js'
import { type Query, text } from '../query.js'
import { clientAgent, decodedAuth, registryAuth } from '../registry-auth.js'
import { resolveBuiltImage, resolveImage } from '../resolve-image.js'
import { clientGone } from '../streams.js'
import { split } from './images.js'
import { authOf } from './registries.js'

/** Registers the routes that return what registries and nodes say of an image, without pulling it. */
export function registerDistribution(app: FastifyInstance, m: ApiModules): void {
  app.get<{ Params: { '*': string } }>('/distribution/*', async (request) => {
    const { name } = split(request.params['*'], ['json'])
    const id = text(request.query as Query, 'id')
    if (id !== '') {
      if (request.scope) await requireOwnBuild(m, name, id)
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
    const mayNeedLogin = stack !== '' && (hasLogin(auth) || stored) && !image.isBuilt && !image.isCached
    return {
      Private: mayNeedLogin ? await needsLogin(m, name, { auth: clientAgent(request), signal: gone }) : undefined,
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
    const architecture = text(request.query as Query, 'architecture')
    const service = text(request.query as Query, 'service')
    const logins = service ? [m.cluster.features().registries.ofService(service, reference)] : undefined
    const signal = clientGone(request)
    const ask = async (auth?: RegistryAuth): Promise<object> =>
      architecture === ''
        ? { Digest: await m.engine.images.remoteDigest(reference, { auth, signal }) }
        : { Image: await describePlatformImage(m, { reference, architecture }, { auth, signal }) }
    return withStackLogin(m, request, reference, ask, logins)
  })

  app.get<{ Params: { name: string } }>('/shoal/stacks/:name/image', async (request) => {
    const reference = text(request.query as Query, 'reference')
    const other = text(request.query as Query, 'sameAs')
    const signal = clientGone(request)
    if (other !== '') {
      const compare = (auth?: RegistryAuth): Promise<boolean> =>
        isSameForCluster(m, [reference, other], { auth, signal })
      return { Error: '', IsSame: await withStackLogin(m, request, reference, compare) }
    }
    if ((await m.cluster.nodeProxy()!.queryImage(reference)).digest !== '') return { Error: '' }
    return withStackLogin(m, request, reference, (auth) =>
      m.engine.images.resolveRemote(reference, { auth, signal }),
    ).then(
      () => ({ Error: '' }),
      (e: unknown) => ({ Error: ShoalError.from(e).message }),
    )
  })
}

/** Checks that a deployer's lookup by ID is for the image that has this name now. The route has checked the name's stack. */
async function requireOwnBuild(m: ApiModules, name: string, id: string): Promise<void> {
  if (stackOfImage(name) === null || name.includes('@'))
    throw forbidden('adminOnly', 'only an admin may look up an image by its ID')
  const image = await m.engine.images.identify(name)
  if (image?.id !== id && image?.digest !== id)
    throw conflict('tagMoved', `${name} is now the name of another image on this manager: build it again`)
}

/** Whether two references of one repository give each of the cluster's architectures the same image. */
async function isSameForCluster(
  m: ApiModules,
  references: readonly [string, string],
  options: { readonly auth: RegistryAuth | undefined; readonly signal: AbortSignal },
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

/**
 * Sends a request for an image of the stack in the path, with the request's login or that of the stack's services. Without
 * one, or after a refusal, it uses the cluster's.
 */
export function withStackLogin<T>(
  m: ApiModules,
  request: FastifyRequest<{ Params: { name: string } }>,
  reference: string,
  send: (auth: RegistryAuth | undefined) => Promise<T>,
  logins: readonly string[] = m.cluster.features().registries.ofStack(request.params.name, reference),
): Promise<T> {
  const stored = logins.map(decodedAuth).find(hasLogin)
  const own = registryAuth(request)
  const ofCluster = (): Promise<RegistryAuth> => chooseLogin(m, reference, clientAgent(request))
  return withClusterLogin(hasLogin(own) ? own : { ...own, ...stored }, ofCluster, send)
}

/** Whether a registry refuses a request without a login for an image that it has. It takes one HEAD request. */
function needsLogin(
  m: ApiModules,
  name: string,
  anonymous: { auth: RegistryAuth; signal: AbortSignal },
): Promise<boolean> {
  // A challenge for basic authentication ends with `noCredentials`, and the refusal of a token server is the error's cause.
  const isRefusal = (error: unknown): boolean =>
    error instanceof ShoalError &&
    (['unauthorized', 'forbidden', 'notFound'].includes(error.kind) ||
      error.code === 'noCredentials' ||
      isRefusal(error.cause))
  return m.engine.images.remoteDigest(name, anonymous).then(() => false, isRefusal)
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
