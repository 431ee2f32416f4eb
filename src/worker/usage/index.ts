export { UsageSampler } from './sampler.js'
export { type ContainerSource, type Counters, TaskCounters, ZERO_COUNTERS } from './task-counters.js'
