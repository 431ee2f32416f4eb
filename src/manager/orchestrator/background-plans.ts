import type { Service } from '#proto'
import { type Clock, InvariantError, isKind, Mutex, runInSlices, ShoalError, type Steps } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { BATCH_TASKS, throwUnavailable } from '../objects/index.js'
import type { ReadView, Store } from '../objects/store-contract.js'
import type { Unit } from './service-draft.js'

/** After a plan, the next one of the service waits this long for each of its tasks, in ms: 1 s for 100,000 tasks. */
export const THROTTLE_MS_PER_TASK = 0.01
/** Each write takes this many tasks off that count, since a plan that writes much has not been in vain. */
const TASKS_PER_WRITE = 10
/** How long to wait after a write has failed, in ms. */
const RETRY_MS = 500

/** The writes for one service. */
export interface ServicePlan {
  readonly units: readonly Unit[]
  /** How many tasks the plan had to read. */
  readonly size: number
}

export interface BackgroundPlansModules {
  readonly store: Store
  readonly clock: Clock
  readonly logger: Logger
  readonly plan: (view: ReadView, serviceId: string) => Steps<ServicePlan>
  /** Called when a plan is over and the service needs another one. */
  readonly markDirty: (serviceId: string) => void
}

/**
 * Plans large services in slices and writes their changes in batches, while the orchestrator's passes go on with the
 * small ones. One batch is in flight at a time, of whichever service has waited longest.
 */
export class BackgroundPlans {
  /** The services that are being planned, written or throttled, and whether each has changed since its plan began. */
  readonly #active = new Map<string, { isDirty: boolean }>()
  readonly #writing = new Mutex()
  readonly #abort = new AbortController()

  constructor(private readonly modules: BackgroundPlansModules) {}

  has(serviceId: string): boolean {
    return this.#active.has(serviceId)
  }

  /** Starts a plan or, if the service has one, requests another after it. */
  request(serviceId: string): void {
    const active = this.#active.get(serviceId)
    if (active === undefined) void this.#run(serviceId)
    else active.isDirty = true
  }

  /** Resolves when no write is in flight. No further one begins. */
  stop(): Promise<void> {
    this.#abort.abort()
    return this.#writing.idle()
  }

  async #run(serviceId: string): Promise<void> {
    const { clock, logger, markDirty } = this.modules
    const { signal } = this.#abort
    const active = { isDirty: false }
    this.#active.set(serviceId, active)
    let pauseMs = RETRY_MS
    try {
      pauseMs = await this.#planAndWrite(serviceId)
    } catch (caught) {
      if (caught instanceof InvariantError) throw caught
      active.isDirty = true
      if (!signal.aborted && !isKind(caught, 'unavailable'))
        logger.warn('failed to commit task changes, retrying', { serviceId, error: ShoalError.from(caught).message })
    }
    clock.after(pauseMs, () => {
      this.#active.delete(serviceId)
      if (active.isDirty && !signal.aborted) markDirty(serviceId)
    })
  }

  /** Returns how long the next plan has to wait, in ms. */
  async #planAndWrite(serviceId: string): Promise<number> {
    const { store, clock, plan } = this.modules
    const { signal } = this.#abort
    const view = store.view()
    const planned = view.get('service', serviceId)
    const { units, size } = await runInSlices(plan(view, serviceId), { clock, signal, isDeferred: true })
    let failure: Error | null = null
    for (let from = 0; from < units.length; from += BATCH_TASKS) {
      // The commit that has outdated the plan has requested the next one.
      if (isOutdated(planned, store.view().get('service', serviceId))) return 0
      const results = await this.#writing.run(async () => {
        // A batch that changes nothing does not wait for Raft, so it would not return to the event loop by itself.
        await clock.sleep(0, signal)
        return store.batch(units.slice(from, from + BATCH_TASKS))
      })
      throwUnavailable(results)
      failure ??= results.find((error) => error !== null) ?? null
    }
    if (failure !== null) throw failure
    return Math.max(0, size - units.length * TASKS_PER_WRITE) * THROTTLE_MS_PER_TASK
  }
}

const isOutdated = (planned: Service | null, present: Service | null): boolean =>
  planned?.specVersion?.index !== present?.specVersion?.index ||
  planned?.pendingDelete !== present?.pendingDelete ||
  planned?.halt?.all !== present?.halt?.all
