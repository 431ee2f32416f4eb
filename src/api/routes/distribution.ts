import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { RegistryLogin } from '#proto'
import { hasLogin, withClusterLogin } from '../../common/api/registry-login.js'
import { forbidden, ShoalError } from '../../common/index.js'
import type { RegistryAuth } from '../../runtime/index.js'
import type { ApiModules } from '../contract.js'
import { type Query, text } from '../query.js'
import { clientAgent, decodedAuth, registryAuth } from '../registry-auth.js'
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
    const image = await resolveImage(
      m,
      name,
      (signal) =>
        m.engine.images.resolveRemote(name, { auth, signal: signal ? AbortSignal.any([signal, gone]) : gone }),
      (reference) => m.cluster.features().stackPolicy.imageOwner(reference, request.caller),
    )
    return {
      Descriptor: image.descriptor,
      Platforms: image.platforms,
      Warning: image.warning,
      Built: image.isBuilt,
      Stack: image.stack,
      Cached: image.isCached,
      Unconfirmed: image.unconfirmed,
    }
  })

  app.get<{ Params: { name: string } }>('/shoal/node/tag-digest/:name', async (request) => {
    const reference = text(request.query as Query, 'reference')
    const service = text(request.query as Query, 'service')
    const logins = service ? [m.cluster.features().registries.ofService(service, reference)] : undefined
    const signal = clientGone(request)
    const ask = (auth?: RegistryAuth): Promise<string> => m.engine.images.remoteDigest(reference, { auth, signal })
    return { Digest: await withStackLogin(m, request, reference, ask, logins) }
  })

  app.get<{ Params: { name: string } }>('/shoal/stacks/:name/image', async (request) => {
    const reference = text(request.query as Query, 'reference')
    if ((await m.cluster.nodeProxy()!.queryImage(reference)).digest !== '') return { Error: '' }
    const signal = clientGone(request)
    return withStackLogin(m, request, reference, (auth) =>
      m.engine.images.resolveRemote(reference, { auth, signal }),
    ).then(
      () => ({ Error: '' }),
      (e: unknown) => ({ Error: ShoalError.from(e).message }),
    )
  })
}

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
