export { createAgent } from './agent.js'
export { rankManagers } from './manager-selector.js'
export type { AgentStream, Dial } from './stream.js'
