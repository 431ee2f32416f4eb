import type * as grpc from '@grpc/grpc-js'
import type { Method } from '#proto'
import { callUnary, type Peer, peerOf, unary } from '../../common/grpc/index.js'
import { conflict, isKind, unavailable } from '../../common/index.js'
import type { LeaderConnection } from './connection.js'

/** How long the leader may take for a forwarded call, in ms. */
const DEADLINE_MS = 30_000

export interface LeaderCallModules {
  readonly link: Pick<LeaderConnection, 'call' | 'read' | 'leading'>
  readonly authorise: (peer: Peer | null, role: 'manager' | 'any') => Peer
}

type RequestOf<M> = M extends Method<infer Q, infer _> ? Q : never
type ResponseOf<M> = M extends Method<infer _, infer S> ? S : never
type Implementation<Service> = {
  readonly [K in keyof Service]: (request: RequestOf<Service[K]>) => Promise<ResponseOf<Service[K]>>
}

/** A gRPC service of unary methods that the leader serves, and that only managers may call. */
export class LeaderCalls<Service extends object> {
  constructor(
    private readonly modules: LeaderCallModules,
    private readonly service: Service,
    private readonly implementation: Implementation<Service>,
    /** The methods that may take longer than `DEADLINE_MS`, and their deadline. */
    private readonly slow?: { readonly methods: readonly (keyof Service)[]; readonly ms: number },
  ) {}

  /** Runs the method here if this manager leads, and otherwise on the leader. */
  call<K extends keyof Service>(name: K, request: RequestOf<Service[K]>): Promise<ResponseOf<Service[K]>> {
    return this.#forward('call', name, request)
  }

  /** The same for a method that changes nothing. */
  read<K extends keyof Service>(name: K, request: RequestOf<Service[K]>): Promise<ResponseOf<Service[K]>> {
    return this.#forward('read', name, request)
  }

  async #forward<K extends keyof Service>(
    mode: 'call' | 'read',
    name: K,
    request: RequestOf<Service[K]>,
  ): Promise<ResponseOf<Service[K]>> {
    const method = this.service[name] as Method<RequestOf<Service[K]>, ResponseOf<Service[K]>>
    const deadlineMs = this.slow?.methods.includes(name) ? this.slow.ms : DEADLINE_MS
    try {
      return await this.modules.link[mode](
        () => this.implementation[name](request),
        (client: grpc.Client, signal?: AbortSignal) =>
          callUnary(client, method, request, { deadlineMs, ...(signal && { signal }) }),
      )
    } catch (e) {
      if (!isKind(e, 'unimplemented')) throw e
      throw conflict(
        'managersTooOld',
        'the leader runs an older version of Shoal, which lacks this call: upgrade all managers',
      )
    }
  }

  handlers(): grpc.UntypedServiceImplementation {
    const { authorise, link } = this.modules
    const methods = Object.entries(this.implementation) as [string, (request: unknown) => Promise<unknown>][]
    const handlers = methods.map(([name, run]) => [
      name,
      unary(async (request: unknown, call) => {
        authorise(peerOf(call), 'manager')
        if (!link.leading) throw unavailable('notLeader', 'this manager is not the leader')
        return run(request)
      }),
    ])
    return Object.fromEntries(handlers) as grpc.UntypedServiceImplementation
  }
}
