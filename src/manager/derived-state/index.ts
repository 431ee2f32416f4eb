export * from './operations.js'
export * from './service-condition.js'
export * from './service-status.js'
export * from './stored-features.js'
