export * from './dispatcher.js'
export * from './liveness-tracker.js'
export * from './reporter.js'
