import type * as grpc from '@grpc/grpc-js'
import {
  Empty,
  Maintenance,
  type MaintenanceOperation,
  MaintenanceState,
  type StartMaintenanceRequest,
  type UnfinalizedUpgrade,
} from '#proto'
import { newObjectId } from '../../common/index.js'
import type { ApiModules } from '../feature/index.js'
import { LeaderCalls } from '../leader/index.js'
import { toWallMs } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { cancel, finalize, requireUnblocked, start } from './commands.js'
import type { MaintenanceApi, MaintenancePlan } from './contract.js'
import { MaintenanceDraft } from './draft.js'
import { planOperation } from './plan.js'

export type MaintenanceControlModules = Pick<ApiModules, 'store' | 'clock' | 'link' | 'authorise' | 'readBarrier'>

/** Plans on the manager that is asked, and has the leader store the operation. */
export class MaintenanceControl implements MaintenanceApi {
  readonly #calls: LeaderCalls<typeof Maintenance>

  constructor(private readonly modules: MaintenanceControlModules) {
    this.#calls = new LeaderCalls(modules, Maintenance, {
      Start: (request) => this.#update((draft) => start(draft, request, newObjectId())),
      Cancel: ({ isReboot }) => this.#update((draft) => cancel(draft, isReboot)),
      Finalize: () => this.#update(finalize),
    })
  }

  async plan(request: StartMaintenanceRequest): Promise<MaintenancePlan> {
    return planOperation(await this.#currentView(), request)
  }

  async start(request: StartMaintenanceRequest): Promise<MaintenanceOperation> {
    // The leader checks again, but it may be too old to say what prevents the operation.
    requireUnblocked(await this.plan(request))
    return this.#calls.call('Start', request)
  }

  /** For display: `finalizeMs` is a wall time here. */
  async status(): Promise<MaintenanceState> {
    const state = (await this.#currentView()).cluster()?.maintenance ?? MaintenanceState.create()
    if (!state.unfinalized?.finalizeMs) return state
    const finalizeMs = toWallMs(state.unfinalized.finalizeMs, this.modules.store.now())
    return { ...state, unfinalized: { ...state.unfinalized, finalizeMs } }
  }

  cancel({ isReboot }: { readonly isReboot: boolean }): Promise<MaintenanceOperation> {
    return this.#calls.call('Cancel', { isReboot })
  }

  finalize(): Promise<UnfinalizedUpgrade> {
    return this.#calls.call('Finalize', Empty.create())
  }

  handlers(): grpc.UntypedServiceImplementation {
    return this.#calls.handlers()
  }

  #update<T>(decide: (draft: MaintenanceDraft) => T): Promise<T> {
    return this.modules.store.update((tx) => {
      const draft = new MaintenanceDraft(tx, tx.now)
      const result = decide(draft)
      draft.writeTo(tx)
      return result
    })
  }

  async #currentView(): Promise<ReadView> {
    const { link, readBarrier, store } = this.modules
    await link.read(
      () => readBarrier(),
      () => readBarrier(),
    )
    return store.view()
  }
}
