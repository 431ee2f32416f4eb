import type * as grpc from '@grpc/grpc-js'
import { type CredentialsRequest, Empty, Registries, RegistryLogin, type RegistryNameRequest } from '#proto'
import { callUnary, type Peer, peerOf, unary } from '../../common/grpc/index.js'
import { forbidden, invalid, notFound, unavailable } from '../../common/index.js'
import { needsImage } from '../images/index.js'
import type { LeaderConnection } from '../leader-connection.js'
import type { Store } from '../store/index.js'
import { checkHelper, runCredentialHelper } from './credential-helper.js'

export interface RegistryModules {
  readonly store: Store
  readonly link: Pick<LeaderConnection, 'call' | 'leading'>
  readonly authorise: (peer: Peer | null, role: 'manager' | 'any') => Peer
}

const CALL_MS = 20_000
/** Each login adds a few hundred bytes to an object that changes often, so their number is limited. */
const LOGINS_MAX = 100

/** The registry of an image's name: its first part, if that looks like a host. */
export function registryOf(reference: string): string {
  const slash = reference.indexOf('/')
  const first = slash < 0 ? '' : reference.slice(0, slash)
  const isHost = /[.:]/.test(first) || first === 'localhost' || first.toLowerCase() !== first
  return isHost && first !== 'index.docker.io' ? first : 'docker.io'
}

/**
 * The cluster's logins at registries. They are part of the cluster's state, and encrypted on the managers' disks as
 * secrets are.
 */
export class RegistryLogins {
  constructor(private readonly deps: RegistryModules) {}

  /** The logins without their passwords and tokens. */
  list(): readonly RegistryLogin[] {
    const logins = this.deps.store.view().cluster()?.registryLogins ?? []
    return logins.map(({ registry, username, helper }) => RegistryLogin.create({ registry, username, helper }))
  }

  async login(login: RegistryLogin): Promise<void> {
    if (login.helper !== '') checkHelper(login.helper)
    await this.deps.link.call(
      () => this.#save(login),
      (client) => callUnary(client, Registries.Login, login, { deadlineMs: CALL_MS }),
    )
  }

  async logout(registry: string): Promise<void> {
    await this.deps.link.call(
      () => this.#change((all) => without(all, registry)),
      (client) => callUnary(client, Registries.Logout, { registry }, { deadlineMs: CALL_MS }),
    )
  }

  /** The cluster's login at the registry of an image; null if it has none there. */
  async credentials(reference: string): Promise<RegistryLogin | null> {
    const registry = registryOf(reference)
    const login = this.deps.store
      .view()
      .cluster()
      ?.registryLogins.find((l) => l.registry === registry)
    if (!login) return null
    return login.helper === '' ? login : runCredentialHelper(login)
  }

  async #save(login: RegistryLogin): Promise<Empty> {
    if (login.registry === '') throw invalid('noRegistry', 'a registry is required')
    return this.#change((all) => [...all.filter((l) => l.registry !== login.registry), login])
  }

  async #change(to: (all: readonly RegistryLogin[]) => readonly RegistryLogin[]): Promise<Empty> {
    await this.deps.store.update((tx) => {
      const cluster = tx.cluster()
      if (!cluster) throw unavailable('noCluster', 'the cluster is not set up yet; try again')
      const registryLogins = [...to(cluster.registryLogins)]
      if (registryLogins.length > LOGINS_MAX)
        throw invalid('tooManyLogins', `the cluster keeps ${LOGINS_MAX} logins at most: log out from a registry first`)
      tx.update('cluster', { ...cluster, registryLogins })
    })
    return Empty.create()
  }

  handlers(): grpc.UntypedServiceImplementation {
    const { authorise, link, store } = this.deps
    const requireLeader = (call: Parameters<typeof peerOf>[0]): void => {
      authorise(peerOf(call), 'manager')
      if (!link.leading) throw unavailable('notLeader', 'this manager is not the leader')
    }
    return {
      Login: unary(async (login: RegistryLogin, call) => {
        requireLeader(call)
        return this.#save(login)
      }),
      Logout: unary(async ({ registry }: RegistryNameRequest, call) => {
        requireLeader(call)
        return this.#change((all) => without(all, registry))
      }),
      Credentials: unary(async ({ reference }: CredentialsRequest, call) => {
        const peer = authorise(peerOf(call), 'any')
        if (reference === '') throw invalid('noReference', 'an image reference is required')
        if (peer.role !== 'manager' && !needsImage(store.view(), peer.nodeId, reference))
          throw forbidden(
            'notManager',
            `node ${peer.nodeId} is not a manager, and none of its tasks needs ${reference}`,
          )
        return (await this.credentials(reference)) ?? RegistryLogin.create()
      }),
    } as grpc.UntypedServiceImplementation
  }
}

function without(all: readonly RegistryLogin[], registry: string): readonly RegistryLogin[] {
  const rest = all.filter((l) => l.registry !== registry)
  if (rest.length === all.length)
    throw notFound('noLogin', `the cluster has no login at ${registry}: see \`shoal swarm logins\``)
  return rest
}
