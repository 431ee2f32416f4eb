import { type MaintenanceState, OperationState } from '#proto'
import type { Timer } from '../../common/index.js'
import type { LoopModules } from '../feature/index.js'
import { WorkLoop } from '../objects/index.js'
import type { Commit } from '../store/index.js'
import { advance } from './advance.js'
import { MaintenanceDraft } from './draft.js'
import { POLL_MS } from './options.js'
import { runningOperation } from './plan.js'

/** Stores the decisions of `advance` while this manager leads. It keeps no state of its own. */
export class MaintenanceReconciler {
  readonly #loop: WorkLoop
  #timer: Timer | null = null

  constructor(private readonly modules: LoopModules) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
  }

  start(): void {
    const kick = (): void => this.#loop.kick()
    this.#loop.follow(this.modules.store, kick, ({ events }: Commit) => {
      for (const event of events) {
        if (event.kind !== 'cluster') continue
        this.#log(event.old?.maintenance ?? null, event.object.maintenance)
        kick()
      }
    })
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
    this.#timer?.cancel()
  }

  async #pass(): Promise<void> {
    const { store, clock, newId } = this.modules
    this.#timer?.cancel()
    const cluster = store.view().cluster()
    if (!cluster?.maintenance && !cluster?.spec?.rebootSchedule) return
    await store.update((tx) => {
      const draft = new MaintenanceDraft(tx, tx.now)
      advance(draft, newId)
      draft.writeTo(tx)
    })
    const delayMs = runningOperation(store.view()) ? POLL_MS.running : POLL_MS.idle
    this.#timer = clock.after(delayMs, () => this.#loop.kick())
  }

  #log(before: MaintenanceState | null, after: MaintenanceState | null): void {
    const { logger } = this.modules
    const operation = after?.operation
    if (!operation || (operation.id === before?.operation?.id && operation.state === before.operation.state)) return
    const { command, state, message } = operation
    if (state === OperationState.OPERATION_RUNNING) logger.info('maintenance started', { command })
    else if (state === OperationState.OPERATION_PAUSED) logger.warn('maintenance paused', { command, reason: message })
    else if (state === OperationState.OPERATION_CANCELLED) logger.info('maintenance cancelled', { command })
    else logger.info('maintenance completed', { command })
  }
}
