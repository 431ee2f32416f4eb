export { BarrierServer } from './barrier-server.js'
export type * from './contract.js'
export { GatewayBarriers } from './gateway-barriers.js'
export { PeerBarrierTransport } from './peer-transport.js'
