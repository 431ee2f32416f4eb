export { timeline } from './feature.js'
export type { TimelineFilter } from './query.js'
export { taskLogRedactor } from './task-values.js'
