export { authorizeObject, authorizePayloadUpdate, authorizeService, authorizeSpec } from './authorize.js'
export { isRestricted, requireAdmin, requireStack } from './caller.js'
export { stackPolicy } from './feature.js'
export type { PlannedStack } from './preflight.js'
