import type * as grpc from '@grpc/grpc-js'
import { type CredentialsRequest, Empty, Registries, RegistryLogin } from '#proto'
import { peerOf, unary } from '../../common/grpc/index.js'
import { forbidden, invalid, notFound, unavailable } from '../../common/index.js'
import { registryAuthFor } from '../../common/rules/task-images.js'
import { needsImage } from '../images/index.js'
import { type LeaderCallModules, LeaderCalls } from '../leader/index.js'
import { stackOf } from '../objects/index.js'
import type { Store } from '../store/index.js'
import { checkHelper, runCredentialHelper } from './credential-helper.js'

export interface RegistryModules extends LeaderCallModules {
  readonly store: Store
}

/** The calls that go to the leader. Any manager answers the other call. */
type Changes = Pick<typeof Registries, 'Login' | 'Logout'>

/** The maximum number of logins. Each adds a few hundred bytes to an object that changes often. */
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
  readonly #calls: LeaderCalls<Changes>

  constructor(private readonly modules: RegistryModules) {
    this.#calls = new LeaderCalls<Changes>(modules, Registries, {
      Login: (login) => this.#save(login),
      Logout: ({ registry }) => this.#change((all) => without(all, registry)),
    })
  }

  /** The logins without their passwords and tokens. */
  list(): readonly RegistryLogin[] {
    const logins = this.modules.store.view().cluster()?.registryLogins ?? []
    return logins.map(({ registry, username, helper }) => RegistryLogin.create({ registry, username, helper }))
  }

  async login(login: RegistryLogin): Promise<void> {
    if (login.helper !== '') checkHelper(login.helper)
    await this.#calls.call('Login', login)
  }

  /** Removes the cluster's login for a registry. @throws notFound `noLogin` */
  async logout(registry: string): Promise<void> {
    await this.#calls.call('Logout', { registry })
  }

  /** The cluster's login at the registry of an image; null if it has none there. */
  async credentials(reference: string): Promise<RegistryLogin | null> {
    const registry = registryOf(reference)
    const login = this.modules.store
      .view()
      .cluster()
      ?.registryLogins.find((l) => l.registry === registry)
    if (!login) return null
    return login.helper === '' ? login : runCredentialHelper(login)
  }

  /** The logins at an image's registry that the stack's services have from `--with-registry-auth`, as they were sent. */
  ofStack(stack: string, reference: string): string[] {
    return this.modules.store
      .view()
      .list('service')
      .flatMap(({ spec }) => (stackOf(spec) === stack && spec?.task?.container) || [])
      .filter(({ image }) => registryOf(image) === registryOf(reference))
      .flatMap(({ pullOptions }) => pullOptions?.registryAuth || [])
  }

  /** The login for an image that a service has from `--with-registry-auth`, as it was sent; "" without one. */
  ofService(id: string, reference: string): string {
    return registryAuthFor(this.modules.store.view().get('service', id)?.spec?.task, reference)
  }

  async #save(login: RegistryLogin): Promise<Empty> {
    if (login.registry === '') throw invalid('noRegistry', 'a registry is required')
    return this.#change((all) => [...all.filter((l) => l.registry !== login.registry), login])
  }

  async #change(to: (all: readonly RegistryLogin[]) => readonly RegistryLogin[]): Promise<Empty> {
    await this.modules.store.update((tx) => {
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
    const { authorise, store } = this.modules
    return {
      ...this.#calls.handlers(),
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
