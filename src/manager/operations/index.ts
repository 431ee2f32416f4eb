export { operations } from './feature.js'
export type { OperationStatus } from './waiting.js'
