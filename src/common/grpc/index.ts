export * from './rpc.js'
export * from './tunnel.js'
