import type { Timer } from '../../common/index.js'
import type { LoopModules } from '../feature/index.js'
import { activeAddressJobs, clusterMs, equal, isAddressJob, WorkLoop } from '../objects/index.js'
import type { StoreEvent } from '../store/index.js'
import { planAddressJob } from './address-plan.js'

/** Stores the decisions of `planAddressJob` while this manager leads. The next leader needs nothing but the store. */
export class AddressReconciler {
  readonly #loop: WorkLoop
  #jobIds = new Set<string>()
  #timer: Timer | null = null

  constructor(private readonly modules: Pick<LoopModules, 'store' | 'clock' | 'logger'>) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    const kick = (): void => this.#loop.kick()
    this.#loop.follow(modules.store, kick, ({ events }) => {
      if (events.some((event) => this.#affectsJobs(event))) kick()
    })
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
    this.#timer?.cancel()
  }

  #affectsJobs(event: StoreEvent): boolean {
    if (event.kind === 'service') return isAddressJob(event.object)
    if (event.kind === 'task') return this.#jobIds.has(event.object.serviceId)
    return event.kind === 'cluster' || (event.kind === 'node' && this.#jobIds.size > 0)
  }

  async #pass(): Promise<void> {
    const { store, clock } = this.modules
    this.#timer?.cancel()
    this.#jobIds = new Set(activeAddressJobs(store.view()).map(({ id }) => id))
    if (this.#jobIds.size === 0) return
    let nextMs = Number.POSITIVE_INFINITY
    await store.update((tx) => {
      for (const service of activeAddressJobs(tx)) {
        const { addressJob, jobStatus, wakeAtMs } = planAddressJob(tx, service, tx.now)
        nextMs = Math.min(nextMs, wakeAtMs)
        if (!equal(addressJob, service.addressJob) || jobStatus !== service.jobStatus)
          tx.update('service', { ...service, addressJob, jobStatus })
      }
    })
    if (Number.isFinite(nextMs))
      this.#timer = clock.after(Math.max(1, Math.ceil(nextMs - clusterMs(store.now()))), () => this.#loop.kick())
  }
}
