export { usage } from './feature.js'
export { type MeasuredMemory, readMeasuredMemory } from './measured-usage.js'
export { UsageService } from './usage-service.js'
