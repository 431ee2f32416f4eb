import { isKind, ShoalError } from '../index.js'

/** The fields of the header X-Registry-Auth that identify a user. */
interface Login {
  readonly username?: string | undefined
  readonly auth?: string | undefined
  readonly identitytoken?: string | undefined
  readonly registrytoken?: string | undefined
}

/** Clients that are not logged in send an empty object, or only the registry's address. */
export const hasLogin = (login: Login | null): boolean =>
  Boolean(login?.username || login?.auth || login?.identitytoken || login?.registrytoken)

/** Whether a registry has refused a login. Some answer that they have no such repository. */
const isRefusal = (error: unknown): boolean =>
  isKind(error, 'unauthorized') ||
  isKind(error, 'forbidden') ||
  ['pullDenied', 'repositoryUnknown'].includes(ShoalError.from(error).code)

/**
 * Sends a request to a registry with a service's own login. If it has none, or if that is refused, as an expired token is,
 * the request is sent with the cluster's login, or without any.
 *
 * @throws the error of the service's login, if the other is refused too
 */
export async function withClusterLogin<L extends Login, T>(
  own: L | null,
  clusterLogin: () => Promise<L | undefined>,
  request: (login: L | undefined) => Promise<T>,
): Promise<T> {
  if (!own || !hasLogin(own)) return request(await clusterLogin())
  return request(own).catch(async (refusal: unknown) => {
    if (!isRefusal(refusal)) throw refusal
    return request(await clusterLogin()).catch((error: unknown) => {
      throw isRefusal(error) || ShoalError.from(error).code === 'noCredentials' ? refusal : error
    })
  })
}
