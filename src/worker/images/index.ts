export * from './distribution.js'
export type { SwarmContext } from './manager-client.js'
export { dialPeer } from './peer-client.js'
export { listServiceImages } from './peer-transport.js'
