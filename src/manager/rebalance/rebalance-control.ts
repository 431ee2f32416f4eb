import type * as grpc from '@grpc/grpc-js'
import { CancelMovesResponse, Empty, QueueMovesResponse, Rebalance } from '#proto'
import { type Clock, newObjectId, runInSlices } from '../../common/index.js'
import { type LeaderCallModules, LeaderCalls } from '../leader/index.js'
import { clusterMs, lookUp } from '../objects/index.js'
import type { Store } from '../objects/store-contract.js'
import type { MoveStatus, RebalanceApi, RebalancePlan, RebalanceRequest } from './contract.js'
import { cancelMoves, listMoves, queueMoves } from './move-records.js'
import { planRebalance } from './plan.js'

export interface RebalanceControlModules extends LeaderCallModules {
  readonly store: Store
  readonly clock: Clock
  /** Resolves when this replica has everything that was committed before. */
  readonly readBarrier: () => Promise<void>
}

/** Plans a rebalance on the manager that is asked, and has the leader queue the moves. */
export class RebalanceControl implements RebalanceApi {
  readonly #calls: LeaderCalls<typeof Rebalance>
  /** Requests are planned one at a time, so that each sees the moves of the one before. */
  #previous: Promise<unknown> = Promise.resolve()

  constructor(private readonly modules: RebalanceControlModules) {
    const { store, clock } = modules
    this.#calls = new LeaderCalls(modules, Rebalance, {
      Queue: async ({ id, moves }) => {
        return QueueMovesResponse.create({ taskIds: await queueMoves(store, id, moves) })
      },
      Cancel: async () => CancelMovesResponse.create({ count: await cancelMoves(store, clock, '') }),
    })
  }

  start(request: RebalanceRequest): Promise<RebalancePlan & { readonly id: string }> {
    const result = this.#previous.then(() => this.#start(request))
    // The caller gets the error.
    this.#previous = result.catch(() => {})
    return result
  }

  async status(id: string): Promise<readonly MoveStatus[]> {
    await this.#catchUp()
    const { store, clock } = this.modules
    return runInSlices(listMoves(store.view(), id), { clock })
  }

  async cancel(): Promise<number> {
    return (await this.#calls.call('Cancel', Empty.create())).count
  }

  handlers(): grpc.UntypedServiceImplementation {
    return this.#calls.handlers()
  }

  async #start(request: RebalanceRequest): Promise<RebalancePlan & { readonly id: string }> {
    const { store, clock } = this.modules
    await this.#catchUp()
    const view = store.view()
    const services =
      request.services.length === 0
        ? view.list('service').filter((service) => !service.pendingDelete)
        : [...new Set(request.services.map((reference) => lookUp(view, 'service', reference)))]
    const steps = planRebalance({
      view,
      services,
      maxMoves: request.maxMoves,
      isAutomatic: false,
      nowMs: clusterMs(this.modules.store.now()),
    })
    const plan = await runInSlices(steps, { clock })
    if (request.isDryRun || plan.moves.length === 0) return { ...plan, id: '' }
    const id = newObjectId()
    const moves = plan.moves.map(({ taskId, toNodeId }) => ({ taskId, toNodeId }))
    const queued = new Set((await this.#calls.call('Queue', { id, moves })).taskIds)
    const changed = new Set(plan.moves.filter((move) => !queued.has(move.taskId)).map((move) => move.service))
    const reason = 'changed while the moves were planned: run the command again'
    return {
      id: queued.size > 0 ? id : '',
      moves: plan.moves.filter((move) => queued.has(move.taskId)),
      skipped: [...plan.skipped, ...[...changed].map((service) => ({ service, reason, isTemporary: true }))],
      remaining: plan.remaining,
    }
  }

  /** Waits for a leader like any other call, and fails with the same message. */
  #catchUp(): Promise<void> {
    const { link, readBarrier } = this.modules
    return link.read(readBarrier, () => readBarrier())
  }
}
