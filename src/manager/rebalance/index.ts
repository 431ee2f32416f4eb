export type { RebalanceApi } from './contract.js'
export { RebalanceControl } from './rebalance-control.js'
