import type * as grpc from '@grpc/grpc-js'
import {
  Empty,
  type FailoverVolumeRequest,
  type MoveVolumeRequest,
  type MoveVolumeResponse,
  type PrepareGroupsRequest,
  type ReleaseOutcome,
  type RestoreFromPointRequest,
  type Timestamp,
  VolumeHomes,
  type VolumeRequest,
} from '#proto'
import { peerOf, unary } from '../../common/grpc/index.js'
import { type Clock, forbidden, newObjectId } from '../../common/index.js'
import type {
  PointRestoreStatusJson,
  RestorePointJson,
  StartedPointRestoreJson,
} from '../../common/rules/restore-points.js'
import { type LeaderCallModules, LeaderCalls } from '../leader/index.js'
import type { ReadView, Store, Transaction } from '../store/index.js'
import {
  type ClusterVolume,
  findPoint,
  findVolume,
  listPoints,
  listVolumes,
  pointJson,
  VolumeIndex,
} from '../volume-model/index.js'
import { adoptVolume } from './adopt.js'
import { beginMove } from './begin-move.js'
import { beginPointRestore } from './begin-point-restore.js'
import { abandonVolume, cancelMove, removeVolume } from './commands.js'
import { pointRestoreStatus } from './point-restore-plan.js'
import { prepareGroups } from './prepare-groups.js'
import { failOver } from './promote-standby.js'

export interface VolumeControlModules extends LeaderCallModules {
  readonly store: Store
  readonly clock: Clock
  /** Resolves when this copy of the store has everything that was committed before the call. */
  readonly readBarrier: (signal: AbortSignal) => Promise<void>
}

const READ_TIMEOUT_MS = 20_000

/** The commands for the cluster's volumes, on any manager (proto/volumes.proto). */
export class VolumeControl {
  readonly #calls: LeaderCalls<typeof VolumeHomes>

  constructor(private readonly modules: VolumeControlModules) {
    const { store, clock } = modules
    const change = (fn: (tx: Transaction) => void): Promise<Empty> => store.update(fn).then(() => Empty.create())
    this.#calls = new LeaderCalls(modules, VolumeHomes, {
      Move: (request) => store.update((tx) => beginMove(tx, request, newObjectId)),
      CancelMove: ({ name }) => change((tx) => cancelMove(tx, name, Math.floor(clock.now()))),
      Adopt: (request) => store.update((tx) => adoptVolume(tx, request, newObjectId)),
      Abandon: ({ name }) => change((tx) => abandonVolume(tx, name, newObjectId)),
      Failover: (request) => change((tx) => failOver(tx, request)),
      PrepareGroups: (request) => change((tx) => prepareGroups(tx, request, newObjectId)),
      RestoreFromPoint: async (request) => {
        const begin = (tx: Transaction) => beginPointRestore(tx, request, newObjectId)
        return request.dryRun ? begin(store.dryRun()) : store.update(begin)
      },
      Remove: (request) => change((tx) => removeVolume(tx, request)),
    })
  }

  async list(): Promise<readonly ClusterVolume[]> {
    return listVolumes((await this.read()).view)
  }

  /** The store with everything that was committed before the call. */
  async read(): Promise<{ view: ReadView; now: Timestamp }> {
    const { readBarrier, store } = this.modules
    await readBarrier(AbortSignal.timeout(READ_TIMEOUT_MS))
    return { view: store.view(), now: store.now() }
  }

  move = async (request: MoveVolumeRequest): Promise<MoveVolumeResponse> => this.#calls.call('Move', request)
  cancelMove = async (request: VolumeRequest): Promise<Empty> => this.#calls.call('CancelMove', request)
  adopt = async (request: VolumeRequest): Promise<ReleaseOutcome> => this.#calls.call('Adopt', request)
  abandon = async (request: VolumeRequest): Promise<Empty> => this.#calls.call('Abandon', request)
  failover = async (request: FailoverVolumeRequest): Promise<Empty> => this.#calls.call('Failover', request)
  prepareGroups = async (request: PrepareGroupsRequest): Promise<Empty> => this.#calls.call('PrepareGroups', request)
  remove = async (request: VolumeRequest): Promise<Empty> => this.#calls.call('Remove', request)

  /** Lists the restore points that contain a volume, member or group, the oldest first. */
  async points(name: string): Promise<RestorePointJson[]> {
    const { view } = await this.read()
    return listPoints(new VolumeIndex(view), name).map((point) => pointJson(view, point, this.modules.clock.now()))
  }

  /** Returns the whole ID of a restore point. */
  async resolvePoint({ name, reference }: Record<'name' | 'reference', string>): Promise<string> {
    return findPoint(new VolumeIndex((await this.read()).view), name, reference).id
  }

  async restoreFromPoint(request: RestoreFromPointRequest): Promise<StartedPointRestoreJson> {
    const { store, clock } = this.modules
    const { id, point, warnings, deployedStack } = await this.#calls.call('RestoreFromPoint', request)
    return {
      ID: id,
      Volume: request.destination || request.name,
      Point: pointJson(store.view(), point!, clock.now()),
      Warnings: warnings,
      DeployedStack: deployedStack || undefined,
    }
  }

  async pointRestoreStatus({ name, id }: Record<'name' | 'id', string>): Promise<PointRestoreStatusJson> {
    const { view } = await this.read()
    return pointRestoreStatus(view, findVolume(view, name), id)
  }

  handlers(): grpc.UntypedServiceImplementation {
    return {
      ...this.#calls.handlers(),
      Remove: unary(async (request: VolumeRequest, call) => {
        const { role, nodeId } = this.modules.authorise(peerOf(call), 'any')
        if (role === 'manager') return this.remove(request)
        if (request.nodeId !== '' && request.nodeId !== nodeId)
          throw forbidden('notManager', `node ${nodeId} is not a manager and may only remove its own volumes`)
        return this.remove({ ...request, nodeId })
      }),
    } as grpc.UntypedServiceImplementation
  }
}
