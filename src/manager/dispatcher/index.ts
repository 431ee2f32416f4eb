export * from './dispatcher.js'
export * from './liveness-tracker.js'
export { NodeDeadlines } from './node-deadline.js'
export * from './reporter.js'
