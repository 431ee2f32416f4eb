import { notFound, ShoalError, unavailable } from '../../common/index.js'
import { STACK_IMAGE_DOMAIN } from '../../common/rules/stack-image.js'
import type { RegistryAuth } from '../contract.js'
import { registryErrorsOf, registryErrorText, statusOf } from '../registry/errors.js'
import { parseMirror } from '../registry/mirror.js'
import { familiarName, familiarString, type Reference } from '../registry/reference.js'
import { Repository } from '../registry/repository.js'
import { exponentialBackoff, type RetryPolicy } from '../registry/retry.js'
import { Transport } from '../registry/transport.js'
import type { ImageStore } from './store.js'

/** How often and when requests to a registry are repeated. */
export const retryPolicy = (store: ImageStore): RetryPolicy =>
  exponentialBackoff(store.options.attemptsMax, store.modules)

/** Opens connections to a registry, with the settings for registries. The caller must close them. */
export function openTransport(store: ImageStore, endpoint: string, auth: RegistryAuth | undefined): Transport {
  if (endpoint === STACK_IMAGE_DOMAIN)
    throw notFound(
      'noRegistry',
      `${STACK_IMAGE_DOMAIN} is not a registry: send the image to a manager with "docker save IMAGE | shoal --context NAME load"`,
    )
  const { insecureRegistries, certsDirs, idleTimeoutMs, proxies } = store.options
  const now = (): number => store.modules.clock.now()
  return new Transport(endpoint, auth, { insecureRegistries, certsDirs, idleTimeoutMs, proxies, now })
}

/** Converts a failed pull to Docker's error messages, which tools depend on. */
export function pullError(e: unknown, ref: Reference): unknown {
  const registryErrors = registryErrorsOf(e)
  const status = statusOf(e)
  const first = registryErrors[0]
  const cause = { cause: e }
  const fields = { reference: familiarString(ref), status }
  if (first?.code === 'MANIFEST_UNKNOWN')
    return notFound(
      'manifestUnknown',
      `manifest for ${familiarString(ref)} not found: ${registryErrorText(first)}`,
      fields,
      cause,
    )
  if (first?.code === 'NAME_UNKNOWN')
    return notFound(
      'repositoryUnknown',
      `repository ${familiarName(ref)} not found: ${registryErrorText(first)}`,
      fields,
      cause,
    )
  if (first?.code === 'DENIED' || first?.code === 'UNAUTHORIZED' || status === 401 || status === 403)
    return new ShoalError(
      'notFound',
      'pullDenied',
      `pull access denied for ${familiarName(ref)}, repository does not exist or may require 'docker login'${first ? `: ${registryErrorText(first)}` : ''}`,
      fields,
      cause,
    )
  if (status === 404) return notFound('manifestUnknown', `manifest for ${familiarString(ref)} not found`, fields, cause)
  return e
}

/** Whether a mirror is down, lacks the image or wants a login. A damaged image would be the same everywhere. */
const isMirrorFailure = (e: unknown): boolean =>
  statusOf(e) !== null ||
  (e instanceof ShoalError && (e.kind === 'unavailable' || e.kind === 'unauthorized' || e.code === 'noCredentials'))

/** Calls `fn` for the first endpoint that works: the mirrors for images of Docker Hub, then the registry itself. */
export async function onEndpoints<T>(
  store: ImageStore,
  ref: Reference,
  auth: RegistryAuth | undefined,
  fn: (repository: Repository) => Promise<T>,
  signal?: AbortSignal,
): Promise<T> {
  const mirrors = ref.domain === 'docker.io' ? store.options.mirrors.map(parseMirror) : []
  for (const mirror of [...mirrors, null]) {
    // The caller's credentials are for the registry. A mirror belongs to somebody else and gets only its own.
    const userAgent = auth?.userAgent ? { userAgent: auth.userAgent } : {}
    await using transport = mirror
      ? openTransport(store, mirror.url, { ...userAgent, ...mirror.login })
      : openTransport(store, ref.domain, auth)
    try {
      return await fn(new Repository(transport, ref.path, retryPolicy(store)))
    } catch (e) {
      if (!mirror || signal?.aborted || !isMirrorFailure(e)) throw pullError(e, ref)
      store.modules.logger.warn('failed to pull from registry mirror', {
        mirror: mirror.url,
        reason: e instanceof Error ? e.message : String(e),
      })
    }
  }
  throw unavailable('noEndpoint', `no registry serves ${familiarString(ref)}`)
}
