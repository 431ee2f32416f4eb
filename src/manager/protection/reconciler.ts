import type { Volume } from '#proto'
import { mapInSteps, runInSlices, type Timer } from '../../common/index.js'
import type { LoopModules } from '../feature/index.js'
import { equal, throwUnavailable, WorkLoop } from '../objects/index.js'
import type { Commit, StoreEvent, Transaction } from '../objects/store-contract.js'
import { remainingFormerCopies } from '../volume-model/index.js'
import { protectionContext, protectionToStore } from './condition.js'

/** Whether a standby could run the tasks depends on all other tasks, and some conditions on the time. In ms. */
const POLL_MS = 2000
const KINDS: readonly StoreEvent['kind'][] = ['volume', 'node', 'cluster', 'backupJob']

/** Stores the condition of each volume on the leader, and drops the retired copies that are gone. */
export class ProtectionReconciler {
  readonly #loop: WorkLoop
  #timer: Timer | null = null

  constructor(private readonly modules: LoopModules) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
  }

  start(): void {
    this.#loop.follow(
      this.modules.store,
      () => this.#loop.kick(),
      ({ events }: Commit) => {
        if (events.some(({ kind }) => KINDS.includes(kind))) this.#loop.kick()
      },
    )
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
    this.#timer?.cancel()
  }

  async #pass(): Promise<void> {
    const { store, clock } = this.modules
    const view = store.view()
    const context = protectionContext({ view, now: store.now() })
    const steps = mapInSteps(view.list('volume'), (volume) => {
      const status = {
        protection: protectionToStore(context, volume),
        formerCopies: remainingFormerCopies(context.index, volume),
      }
      const isSame = equal(status, { protection: volume.protection, formerCopies: volume.formerCopies })
      return isSame ? [] : (tx: Transaction): void => write(tx, { ...volume, ...status })
    })
    const writes = (await runInSlices(steps, { clock })).flat()
    this.#timer?.cancel()
    if (view.list('volume').some((volume) => volume.standby))
      this.#timer = clock.after(POLL_MS, () => this.#loop.kick())
    if (writes.length === 0) return
    const results = await store.batch(writes)
    throwUnavailable(results)
    if (results.some((error) => error !== null)) this.#loop.requeue()
  }
}

/** `rejoinedHome` relies on the time of a volume's last change, and the failure of its home changes the condition. */
const write = (tx: Transaction, volume: Volume): void => tx.update('volume', volume, { keepsUpdatedAt: true })
