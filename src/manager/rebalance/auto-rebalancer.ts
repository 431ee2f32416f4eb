import type { Node } from '#proto'
import { runInSlices, type Timer } from '../../common/index.js'
import { clusterMs, equal, holdsNode, isWanted, stateOf, WorkLoop } from '../objects/index.js'
import type { Commit, StoreEvent } from '../objects/store-contract.js'
import { PlacementPolicies } from '../placement/placement-policies.js'
import { planAffinityMoves } from './affinity-moves.js'
import { MOVES_MAX, type PlannedMove } from './contract.js'
import type { RebalanceModules } from './move-executor.js'
import { queueMoves } from './move-records.js'
import { planRebalance } from './plan.js'

/** With `--auto-rebalance`: for how long no node may have changed before tasks are moved, in ms. */
export const STABLE_MS = 5 * 60_000
/** How long after a change the affinity rules are checked, in ms. A restarted task may return to its node meanwhile. */
export const AFFINITY_DELAY_MS = 5_000
/** How often they are checked while a task breaks one, in ms. Resources may have become free. */
const AFFINITY_RETRY_MS = 60_000

/**
 * Queues the moves that no operator asks for, on the leader: for tasks that break an affinity rule, and with
 * `--auto-rebalance` after nodes have changed. Changes of services alone start no rebalance, so that scaling one service
 * does not restart the tasks of another.
 */
export class AutoRebalancer {
  readonly #loop: WorkLoop
  readonly #stopped = new AbortController()
  #policies: PlacementPolicies | null = null
  #stableTimer: Timer | null = null
  #affinityTimer: Timer | null = null
  #retryTimer: Timer | null = null
  #isRebalanceDue = false
  #isAffinityDue = false

  constructor(private readonly modules: RebalanceModules) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
  }

  start(): void {
    const { store } = this.modules
    const reset = (): void => {
      this.#policies = new PlacementPolicies(() => store.view())
      this.#restartStableTimer()
      this.#checkAffinitySoon()
    }
    this.#loop.follow(store, reset, (commit: Commit) => {
      for (const event of commit.events) this.#onEvent(event)
    })
  }

  async stop(): Promise<void> {
    this.#stopped.abort()
    await this.#loop.stop()
    for (const timer of [this.#stableTimer, this.#affinityTimer, this.#retryTimer]) timer?.cancel()
  }

  #onEvent(event: StoreEvent): void {
    if (event.kind === 'task') {
      if (event.action !== 'update' || !this.#policies?.of(event.object.serviceId)) return
      const { old, object: task } = event
      const hasChanged = isWanted(old) !== isWanted(task) || stateOf(old) !== stateOf(task)
      if (hasChanged && (holdsNode(old) || holdsNode(task))) this.#checkAffinitySoon()
    } else if (event.kind === 'service') {
      if (this.#policies?.observe(event) || this.#policies?.of(event.object.id)) this.#checkAffinitySoon()
    } else if (event.kind === 'node') {
      if (event.action === 'update' && !affectsPlacement(event.old, event.object)) return
      this.#restartStableTimer()
      this.#checkAffinitySoon()
    } else if (event.kind === 'cluster' && event.old?.spec?.autoRebalance !== event.object.spec?.autoRebalance)
      this.#restartStableTimer()
  }

  #restartStableTimer(): void {
    this.#stableTimer?.cancel()
    this.#stableTimer = null
    this.#isRebalanceDue = false
    if (!this.modules.store.view().cluster()?.spec?.autoRebalance) return
    this.#stableTimer = this.modules.clock.after(STABLE_MS, () => {
      this.#isRebalanceDue = true
      this.#loop.kick()
    })
  }

  #checkAffinitySoon(): void {
    if (this.#affinityTimer !== null || !this.#policies?.all().size) return
    this.#affinityTimer = this.modules.clock.after(AFFINITY_DELAY_MS, () => {
      this.#affinityTimer = null
      this.#isAffinityDue = true
      this.#loop.kick()
    })
  }

  /** If this throws, the loop calls `reset`, which sets the timers again. */
  async #pass(): Promise<void> {
    const { store, clock } = this.modules
    const { signal } = this.#stopped
    if (this.#isAffinityDue) {
      this.#isAffinityDue = false
      const plan = await runInSlices(planAffinityMoves(store.view(), clusterMs(store.now())), { clock, signal })
      await this.#queue(plan.moves, 'affinity')
      this.#retryTimer?.cancel()
      if (plan.hasViolations) this.#retryTimer = clock.after(AFFINITY_RETRY_MS, () => this.#checkAffinitySoon())
    }
    if (!this.#isRebalanceDue) return
    const view = store.view()
    const services = view.list('service').filter((service) => !service.pendingDelete)
    const steps = planRebalance({
      view,
      services,
      maxMoves: MOVES_MAX,
      isAutomatic: true,
      nowMs: clusterMs(store.now()),
    })
    const plan = await runInSlices(steps, { clock, signal })
    // A node has changed meanwhile.
    if (!this.#isRebalanceDue) return
    this.#isRebalanceDue = false
    await this.#queue(plan.moves, 'auto-rebalance')
    if (plan.moves.length > 0 || plan.skipped.some((s) => s.isTemporary)) this.#restartStableTimer()
  }

  async #queue(moves: readonly PlannedMove[], reason: string): Promise<void> {
    if (moves.length === 0) return
    const { store, logger, newId } = this.modules
    const id = newId()
    const queued = await queueMoves(store, id, moves)
    logger.info('moving tasks', { id, reason, tasks: queued.length })
  }
}

const affectsPlacement = (old: Node, node: Node): boolean =>
  old.status?.state !== node.status?.state ||
  old.status?.unresponsive !== node.status?.unresponsive ||
  old.role !== node.role ||
  !equal(old.spec, node.spec)
