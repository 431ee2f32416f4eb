export type * from './contract.js'
export { createVolumeAgent, removeVolumeHome } from './engine-volumes.js'
export { withVolumes } from './executor.js'
export { VolumeAgent } from './volume-agent.js'
