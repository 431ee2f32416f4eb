import type { Task } from '#proto'
import { runInSlices, type Timer } from '../../common/index.js'
import { claimHolders } from '../derived-state/index.js'
import type { LoopModules } from '../feature/index.js'
import {
  clusterMs,
  isPaused,
  isReady,
  isRunning,
  isUpdating,
  isWanted,
  replacementOrder,
  stackOf,
  WorkLoop,
} from '../objects/index.js'
import type { Commit, ReadView } from '../objects/store-contract.js'
import { Explanation } from '../placement/filters.js'
import { serviceName } from '../placement/placement-labels.js'
import { PlacementPolicies } from '../placement/placement-policies.js'
import { projectNodes, RETRY_FAILED_MS } from '../rebalance/candidates.js'
import { StackAffinity, WatcherIndex } from '../volume-model/index.js'
import { type MisplacedTasks, misplacedTasks } from './misplaced-tasks.js'

/** How often the affinity sets are checked while there is one, in ms. */
const CHECK_INTERVAL_MS = 5_000

/** Restarts the tasks that run apart from their affinity sets, on the leader. The scheduler places the replacements. */
export class AffinityEnforcer {
  readonly #loop: WorkLoop
  readonly #stopped = new AbortController()
  #watchers: WatcherIndex | null = null
  #timer: Timer | null = null
  /**
   * The time at which a slot's task was restarted to move it, by slot and target, in ms of the monotonic clock. An
   * entry stays until the slot is on its target.
   */
  readonly #restartedMs = new Map<string, number>()

  constructor(private readonly modules: LoopModules) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
  }

  start(): void {
    this.#loop.follow(
      this.modules.store,
      (view) => {
        this.#watchers = new WatcherIndex(view)
        this.#schedule()
      },
      ({ events }: Commit) => {
        for (const event of events) this.#watchers?.observe(event)
        this.#schedule()
      },
    )
  }

  async stop(): Promise<void> {
    this.#stopped.abort()
    await this.#loop.stop()
    this.#timer?.cancel()
  }

  #schedule(): void {
    if (this.#timer !== null || this.#watchers?.isEmpty) return
    this.#timer = this.modules.clock.after(CHECK_INTERVAL_MS, () => {
      this.#timer = null
      this.#loop.kick()
      this.#schedule()
    })
  }

  async #pass(): Promise<void> {
    const { store, clock } = this.modules
    const view = store.view()
    const misplaced = misplacedTasks(view, new StackAffinity(view))
    this.#forgetArrivals(view)
    const movable = misplaced.filter((entry) => entry.isAllowed && isSettled(view, entry))
    if (movable.length === 0) return
    const serviceIds = view.list('service').map(({ id }) => id)
    const steps = projectNodes(view, new PlacementPolicies(() => view), serviceIds)
    const { nodes } = await runInSlices(steps, { clock, signal: this.#stopped.signal })
    for (const entry of movable) {
      const node = nodes.get(entry.target.id)!
      const task = entry.tasks.find((other) => !this.#restartedMs.has(attemptKey(other, node.node.id)))
      if (!task || node.node.status?.unresponsive || node.isLastResort(task, clusterMs(store.now()))) continue
      const replacement = { ...task, id: `${task.id}/moved`, nodeId: '', assignedGenericResources: [] }
      if (new Explanation(replacement).check(replacement, node) !== null) continue
      node.updateTask({ ...replacement, nodeId: node.node.id })
      await this.#restart(task, entry)
    }
  }

  async #restart(task: Task, { service, target }: MisplacedTasks): Promise<void> {
    const { store, clock, logger } = this.modules
    await store.update((tx) => {
      const present = tx.get('task', task.id)
      if (present && isWanted(present))
        tx.update('task', { ...present, replace: replacementOrder(service), isMisplaced: true })
    })
    this.#restartedMs.set(attemptKey(task, target.id), clock.monotonic())
    logger.info('restarting a task on the node of its stack', { service: serviceName(service), nodeId: target.id })
  }

  /** A slot that has not arrived is left alone for a while, so that it is not restarted again and again. */
  #forgetArrivals(view: ReadView): void {
    for (const [key, restartedMs] of this.#restartedMs) {
      const [serviceId = '', slot, nodeId] = key.split(' ')
      const hasArrived = view.tasksOfSlot(serviceId, Number(slot)).some((t) => t.nodeId === nodeId && isReady(t))
      if (hasArrived || this.modules.clock.monotonic() - restartedMs > RETRY_FAILED_MS) this.#restartedMs.delete(key)
    }
  }
}

const attemptKey = ({ serviceId, slot }: Task, nodeId: string): string => `${serviceId} ${slot} ${nodeId}`

/** Whether no deploy, update or earlier restart is changing the service. So its replicas move one at a time. */
function isSettled(view: ReadView, { service, tasks }: MisplacedTasks): boolean {
  if (isUpdating(service) || isPaused(service)) return false
  if (claimHolders(view, 'rebalance', [`stack/${stackOf(service.spec)}`]).length > 0) return false
  return view
    .tasksOfService(service.id)
    .filter(isWanted)
    .every((task) => task.replace === null && (tasks.includes(task) ? isRunning(task) : isReady(task)))
}
