import { randomBytes } from 'node:crypto'
import type { Volume } from '#proto'
import type { LoopModules } from '../feature/index.js'
import { isWanted, WorkLoop } from '../objects/index.js'
import type { Commit, ReadView, StoreEvent } from '../objects/store-contract.js'
import { orphanTask, volumeName } from '../volume-model/index.js'
import { promoteStandby } from '../volumes/index.js'
import { fencedTasks } from './fenced-tasks.js'
import { type FailoverStep, planFailover } from './plan.js'

const KEY_BYTES = 32
/** Barriers depend on the domains, on the networks of services, and on a project's default. */
const KINDS: readonly StoreEvent['kind'][] = ['volume', 'node', 'cluster', 'domain', 'service', 'projectRecord']

/** Arms, disarms and fails over volumes on the leader. */
export class FailoverReconciler {
  readonly #loop: WorkLoop
  /** While there are refusals or fenced tasks, which can also end with a change of services or tasks. */
  #followsTasks = false

  constructor(private readonly modules: LoopModules) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
  }

  start(): void {
    this.#loop.follow(
      this.modules.store,
      () => this.#loop.kick(),
      ({ events }: Commit) => {
        if (this.#followsTasks || events.some(({ kind }) => KINDS.includes(kind))) this.#loop.kick()
      },
    )
  }

  stop(): Promise<void> {
    return this.#loop.stop()
  }

  #plan(view: ReadView, volume: Volume): FailoverStep | null {
    return planFailover(view, volume, () => ({ id: this.modules.newId(), key: randomBytes(KEY_BYTES).toString('hex') }))
  }

  async #pass(): Promise<void> {
    const { store } = this.modules
    const view = store.view()
    const fenced = fencedTasks(view)
    this.#followsTasks = fenced.length > 0 || view.list('volume').some((volume) => volume.lease?.refusal)
    const due = view.list('volume').filter((volume) => this.#plan(view, volume) !== null)
    await Promise.all(due.map((volume) => this.#apply(volume.id, volumeName(volume))))
    // Only after the orchestrator has replaced it: a task that has ended gets a restart delay.
    for (const task of fenced)
      if (!isWanted(task)) await store.update((tx) => orphanTask(tx, task, 'its volume has failed over'))
  }

  async #apply(id: string, name: string): Promise<void> {
    const { store, logger } = this.modules
    const step = await store.update((tx) => {
      const volume = tx.get('volume', id)
      const step = volume && this.#plan(tx, volume)
      if (step?.action === 'promote') promoteStandby(tx, volume!, step.loss)
      else if (step) tx.update('volume', step.volume)
      return step
    })
    // It was planned over a write that is still in flight, and may fail.
    if (step === null) this.#loop.requeue()
    else if (step.action === 'arm') logger.info('volume armed', { volume: name })
    else if (step.action === 'disarm') logger.warn('volume disarmed', { volume: name, reason: step.reason })
    else if (step.action === 'promote') logger.warn('volume failed over', { volume: name, ...step.loss })
  }
}
