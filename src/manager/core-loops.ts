import { Allocator } from './allocator/index.js'
import { forComponent, type Loop, type LoopModules, started } from './feature/index.js'
import { Orchestrator, StabilityTracker } from './orchestrator/index.js'
import { Scheduler } from './scheduler/index.js'

/** Starts the leader's allocator, scheduler and orchestrator, which communicate only through the store. */
export const startCoreLoops = (modules: LoopModules): readonly Loop[] =>
  started(
    new Allocator(forComponent(modules, 'allocator')),
    new Scheduler(forComponent(modules, 'scheduler')),
    new Orchestrator(forComponent(modules, 'orchestrator')),
    new StabilityTracker(forComponent(modules, 'orchestrator')),
  )
