export { forwardTarget } from './forward-target.js'
export * from './node-proxy.js'
export * from './tunnel-broker.js'
