export * from './parts.js'
export * from './rpc.js'
export * from './tunnel.js'
