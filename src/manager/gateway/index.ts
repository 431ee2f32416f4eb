export { createAcmeAgent, gateway } from './feature.js'
export { type GatewayApi, GatewayControl } from './gateway-control.js'
export { isGatewayNode } from './gateway-nodes.js'
export type { DomainExplanation, DomainSummary, GatewaySummary } from './summaries.js'
