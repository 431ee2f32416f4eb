export * from './node-proxy.js'
export * from './tunnel-broker.js'
