export { logRetention } from './feature.js'
export { findLogSource, type LogTarget } from './selector.js'
