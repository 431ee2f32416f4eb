import type * as grpc from '@grpc/grpc-js'
import {
  Empty,
  type Method,
  type MoveVolumeRequest,
  type MoveVolumeResponse,
  VolumeHomes,
  type VolumeRequest,
} from '#proto'
import { callUnary, type Peer, peerOf, unary } from '../../common/grpc/index.js'
import { type Clock, forbidden, newObjectId, unavailable } from '../../common/index.js'
import { requireManagers } from '../control/features.js'
import type { LeaderConnection } from '../leader-connection.js'
import type { Store, Transaction } from '../store/index.js'
import { beginMove } from './begin-move.js'
import { abandonVolume, adoptVolume, cancelMove, removeVolume } from './commands.js'
import { VOLUME_HOMES } from './contract.js'
import { type ClusterVolume, listVolumes } from './listing.js'

export interface VolumeControlModules {
  readonly store: Store
  readonly clock: Clock
  readonly link: Pick<LeaderConnection, 'call' | 'leading'>
  readonly authorise: (peer: Peer | null, role: 'manager' | 'any') => Peer
  /** Resolves when this copy of the store has everything that was committed before the call. */
  readonly catchUp: (signal: AbortSignal) => Promise<void>
}

const CALL_TIMEOUT_MS = 20_000

/** The commands for the cluster's volumes, on any manager (proto/volumes.proto). */
export class VolumeControl {
  constructor(private readonly modules: VolumeControlModules) {}

  async list(): Promise<readonly ClusterVolume[]> {
    await this.modules.catchUp(AbortSignal.timeout(CALL_TIMEOUT_MS))
    return listVolumes(this.modules.store.view())
  }

  move(request: MoveVolumeRequest): Promise<MoveVolumeResponse> {
    return this.#onLeader(VolumeHomes.Move, request, (tx) => beginMove(tx, request, newObjectId))
  }

  cancelMove(request: VolumeRequest): Promise<Empty> {
    return this.#command(VolumeHomes.CancelMove, request, (tx) =>
      cancelMove(tx, request.name, Math.floor(this.modules.clock.now())),
    )
  }

  adopt(request: VolumeRequest): Promise<Empty> {
    return this.#command(VolumeHomes.Adopt, request, (tx) => adoptVolume(tx, request, newObjectId))
  }

  abandon(request: VolumeRequest): Promise<Empty> {
    return this.#command(VolumeHomes.Abandon, request, (tx) => abandonVolume(tx, request.name, newObjectId))
  }

  remove(request: VolumeRequest): Promise<Empty> {
    return this.#command(VolumeHomes.Remove, request, (tx) => removeVolume(tx, request))
  }

  handlers(): grpc.UntypedServiceImplementation {
    const { authorise, link } = this.modules
    const forManagers = <Q, S>(fn: (request: Q) => Promise<S>): grpc.handleUnaryCall<Q, S> =>
      unary(async (request: Q, call) => {
        authorise(peerOf(call), 'manager')
        if (!link.leading) throw unavailable('notLeader', 'this manager is not the leader')
        return fn(request)
      })
    return {
      Move: forManagers((request: MoveVolumeRequest) => this.move(request)),
      CancelMove: forManagers((request: VolumeRequest) => this.cancelMove(request)),
      Adopt: forManagers((request: VolumeRequest) => this.adopt(request)),
      Abandon: forManagers((request: VolumeRequest) => this.abandon(request)),
      Remove: unary(async (request: VolumeRequest, call) => {
        const { role, nodeId } = authorise(peerOf(call), 'any')
        if (role === 'manager') return this.remove(request)
        if (request.nodeId !== '' && request.nodeId !== nodeId)
          throw forbidden('notManager', `node ${nodeId} is not a manager and may only remove its own volumes`)
        return this.remove({ ...request, nodeId })
      }),
    } as grpc.UntypedServiceImplementation
  }

  #command(
    method: Method<VolumeRequest, Empty>,
    request: VolumeRequest,
    fn: (tx: Transaction) => void,
  ): Promise<Empty> {
    return this.#onLeader(method, request, (tx) => {
      fn(tx)
      return Empty.create()
    })
  }

  async #onLeader<Q, S>(method: Method<Q, S>, request: Q, fn: (tx: Transaction) => S): Promise<S> {
    // The leader may be the one that does not have the call.
    if (!this.modules.link.leading)
      requireManagers(this.modules.store.view(), VOLUME_HOMES, 'changing the home of a volume')
    return this.modules.link.call(
      () => this.modules.store.update(fn),
      (client) => callUnary(client, method, request, { deadlineMs: CALL_TIMEOUT_MS }),
    )
  }
}
