import type { Clock, Rng } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { Allocator } from '../allocator/index.js'
import { AutoRebalancer } from '../rebalance/auto-rebalancer.js'
import { MoveExecutor } from '../rebalance/move-executor.js'
import { Scheduler } from '../scheduler/index.js'
import type { Store } from '../store/contract.js'
import { VolumeReconciler } from '../volumes/reconciler.js'
import { objectIdFrom } from './new-task.js'
import { Orchestrator } from './orchestrator.js'

export { isDirty, newTask } from './new-task.js'
export { Orchestrator } from './orchestrator.js'
export { planService } from './plan.js'
export { activeRun, beginRun, newIteration } from './scheduled-jobs.js'
export { replacementOrder } from './update-config.js'
export { newUpdateProgress } from './updater.js'

/**
 * Starts the leader's orchestrator, allocator, scheduler, volume reconciler and rebalancing, which communicate only
 * through the store. Start it when this manager has become leader and has applied all earlier commits; stop it when it
 * loses leadership.
 */
export function startOrchestration(modules: {
  readonly store: Store
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
}): { stop(): Promise<void> } {
  const depsFor = (component: string) => ({ ...modules, logger: modules.logger.child({ component }) })
  const newId = (): string => objectIdFrom(modules.rng)
  const components = [
    new Allocator(depsFor('allocator')),
    new Scheduler({ ...depsFor('scheduler'), newId }),
    new VolumeReconciler({ ...depsFor('volumes'), newId }),
    new Orchestrator(depsFor('orchestrator')),
    new MoveExecutor({ ...depsFor('rebalance'), newId }),
    new AutoRebalancer({ ...depsFor('rebalance'), newId }),
  ]
  for (const p of components) p.start()
  return {
    async stop() {
      for (const p of [...components].reverse()) await p.stop()
    },
  }
}
