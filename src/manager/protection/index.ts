export { protectionContext, protectionOf } from './condition.js'
export { protection } from './feature.js'
export { listProtection, type ProtectionSummary } from './summary.js'
