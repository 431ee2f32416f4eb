export { containerFences, createFailoverAgent } from './engine-failover.js'
export { FailoverAgent, withFailover } from './failover-agent.js'
