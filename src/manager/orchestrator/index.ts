import type { Clock, Rng } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { Allocator } from '../allocator/index.js'
import { Scheduler } from '../scheduler/index.js'
import type { Store } from '../store/contract.js'
import { Orchestrator } from './orchestrator.js'

export { beginRun, newIteration, runUnderWay } from './job-run.js'
export { isDirty, newTask } from './new-task.js'
export { Orchestrator } from './orchestrator.js'
export { planService } from './plan.js'
export { replacementOrder } from './update-rules.js'
export { newUpdateMemory } from './updater.js'

/**
 * Starts the leader's orchestrator, allocator and scheduler, which communicate only through the store. Start it when
 * this manager has become leader and has applied all earlier commits; stop it when it loses leadership.
 */
export function startOrchestration(modules: {
  readonly store: Store
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
}): { stop(): Promise<void> } {
  const part = (component: string) => ({ ...modules, logger: modules.logger.child({ component }) })
  const parts = [
    new Allocator(part('allocator')),
    new Scheduler(part('scheduler')),
    new Orchestrator(part('orchestrator')),
  ]
  for (const p of parts) p.start()
  return {
    async stop() {
      for (const p of [...parts].reverse()) await p.stop()
    },
  }
}
